import type { UsageHistory } from "../src/api/types";
import { smallHosts } from "./cloud";
import { audit, press, expect as quickly, test } from "./fixtures";
import { region, tab } from "./steps";

// A rate needs two samples, and the page reads them as seldom as hosts take them.
const expect = quickly.configure({ timeout: 90_000 });

test.use({ hosts: 2, settings: smallHosts() });

test("instances, jobs and hosts show what they use", async ({ page, open, cloud }) => {
  test.slow();
  const id = await cloud.run("demo", "db");
  const job = `job "shop" {
    group "web" {
      count  = 3
      flavor = "m1.tiny"
      image  = "kilonova-guest"
      network "private" {}
      update { min_healthy_time = "0s" }
    }
  }`;
  await cloud.sh("demo", `echo '${job}' >shop.hcl; kilonova job run shop.hcl`);
  const usage = region(page, "Usage");
  const sortBy = async (heading: string) => {
    await press(page, heading);
    await expect(page.getByRole("columnheader", { name: heading })).toHaveAttribute("aria-sort", "descending");
    await expect(async () => {
      const values = (await page.locator(`[data-heading="${heading}"]`).allTextContents()).map(Number.parseFloat);
      expect(values).not.toContainEqual(Number.NaN);
      expect(values).toEqual(values.toSorted((a, b) => b - a));
    }).toPass();
  };

  await open("demo", `instances/${id}`);
  await expect(usage.getByRole("img", { name: /CPUs: at most 0\.\d\d/ })).toBeVisible();
  await expect(usage).toContainText("Uptime");
  await expect(usage).toContainText("used 64 MiB of 128 MiB");
  await open("demo", "instances");
  await sortBy("CPUs");
  await audit(page, "usage-instances");

  await open("demo", "jobs/shop");
  await tab(page, "Usage");
  await usage.getByLabel("Period").selectOption("month");
  await expect(usage).toContainText("used 192 MiB of 384 MiB");
  await audit(page, "usage-job");

  await open("admin", "hosts?view=table");
  await sortBy("CPU used");
  await audit(page, "usage-hosts");
  await open("admin", `hosts/${(await cloud.api("admin", "GET", `/v1/instances/${id}`)).host_id}`);
  await expect(usage).toContainText(/busy \d\.\d\d of 8/);
  await expect(page.getByRole("definition").filter({ hasText: "not measured" })).toHaveCount(0);
  await sortBy("CPUs");
  await audit(page, "usage-host");
});

test("a day has its gaps, and the pointer reads a value", async ({ page, open, cloud }) => {
  const id = await cloud.run("demo", "db");
  // No test can wait for a day, so this one fills the server's answer.
  const history: UsageHistory = await cloud.api("demo", "GET", `/v1/instances/${id}/metrics?range=24h`);
  history.warnings = ["a host cannot measure its guests"];
  for (const [i, point] of history.points.entries()) {
    const load = 0.5 + Math.sin(i / 20) / 3;
    if (i > 100 && i < 160) continue;
    Object.assign(point, { cpus_used: load, memory_used_bytes: 1e8 * load, received_bytes: 1e6 * load });
    Object.assign(point, { sent_bytes: 3e6 * load, disk_read_bytes: 0, disk_write_bytes: 2e5 / load });
  }
  await page.route("**/metrics?range=24h", (route) => route.fulfill({ json: history }));
  await page.setViewportSize({ width: 1280, height: 1100 });
  await open("demo", `instances/${id}?range=24h`);
  await expect(region(page, "Usage")).toContainText("a host cannot measure its guests");
  const memory = page.getByRole("figure", { name: "Memory" });
  // New data takes the pointer's mark away.
  await expect(async () => {
    await memory.locator(".u-over").hover();
    await expect(memory).toContainText("used – of", { timeout: 2000 });
    await memory.locator(".u-over").hover({ position: { x: 20, y: 20 } });
    await expect(page.getByRole("figure", { name: "CPUs" })).toContainText(/busy 0\.[78]/, { timeout: 2000 });
  }).toPass();
  await audit(page, "usage-instance");
});
