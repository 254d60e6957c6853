import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { answer, audit, expect, press, test } from "./fixtures";
import { choose, copied, file, refused, row, tab, tasks, visit } from "./steps";

const shop = (flavor: string) => `variable "release" { default = "1" }
job "shop" {
  group "web" {
    count    = 2
    flavor   = "${flavor}"
    image    = "kilonova-guest"
    metadata = { release = var.release }
    network "private" {}
    update {
      canary           = 1
      min_healthy_time = "1s"
    }
  }
}
`;

test("a job goes from its file to promotion and revert", async ({ page, open, cloud }) => {
  test.slow();
  const slowly = expect.configure({ timeout: 60_000 });
  const plan = page.getByRole("region", { name: "What it would do" });
  const deployment = page.getByRole("region", { name: "Deployment" });
  const status = page.getByRole("main").getByRole("status");
  await open("demo", "jobs");
  await audit(page, "jobs-empty");
  await press(page, "Run a job file");
  await audit(page, "job-file-empty");
  await press(page, "Begin with an example");
  await expect(plan).toContainText("web: 2 to create");
  await page.getByLabel("Job file").fill(`job "shop" {\n  colour = 1\n}`);
  await expect(plan.getByRole("alert")).toContainText("colour");
  await page.getByLabel("Job file").fill(shop("m1.none"));
  await expect(plan.getByRole("alert")).toContainText("m1.none");
  await audit(page, "job-file-mistakes");
  await page.getByLabel("Or choose a file").setInputFiles(file("shop.hcl", shop("m1.tiny")));
  await expect(plan).toContainText("All fit");
  await press(page, "Run shop");
  await slowly(status).toContainText("available");
  await expect(row(page, /shop-web-\d available/)).toHaveCount(2);

  await press(page, "Run a new version");
  await page.reload(); // the servers have the text
  await page.getByLabel("Variables").fill("release=2");
  await expect(plan).toContainText("2 to change in place");
  await audit(page, "job-file");
  await press(page, "Run shop");
  await slowly(deployment).toContainText("waits for your promotion of web");
  await expect(page.getByText("2 of 2 available, 1 canary")).toBeVisible();
  await expect(row(page, /available canary/)).toHaveCount(1);
  await expect(tasks(page)).toContainText("shop: version 2 waits for its promotion");
  await page.reload();
  await expect(tasks(page)).toContainText("shop: version 2 waits for its promotion");
  await audit(page, "job-waiting");
  await press(page, "Promote");
  await answer(page, "Promote");
  await slowly(deployment).toBeHidden();
  await expect(tasks(page)).toContainText("shop: version 2 is deployed");
  await expect(row(page, /shop-web-\d available 2/)).toHaveCount(2);

  await tab(page, "Versions");
  await press(page, "Revert to version 1");
  await expect(page.getByRole("dialog")).toContainText("2 to change in place");
  await answer(page, "Revert");
  await expect(row(page, /^3 copy of 1/)).toBeVisible();
  await slowly(deployment).toContainText("Version 3 waits");
  await press(page, "Fail");
  await answer(page, "Fail");
  await slowly(row(page, /^4 copy of 2 successful/)).toBeVisible();
  await expect(tasks(page)).toContainText("shop: version 3 has failed");
  await audit(page, "job-versions");

  await tab(page, "Slots");
  await press(page, "Scale web");
  await answer(page, "Scale", { Count: "3" });
  await slowly(row(page, /shop-web-\d available/)).toHaveCount(3);
  const instance = row(page, /shop-web-2/).getByRole("link");
  const before = await instance.getAttribute("href");
  await choose(page, "shop-web-2", "Restart…");
  await page.getByLabel("Use new instances").check();
  await answer(page, "Restart");
  await slowly(instance).not.toHaveAttribute("href", before ?? "");

  await press(page, "Run a new version");
  await page.getByLabel("Variables").fill("release=it's 5");
  await expect(plan).toContainText("it's 5");
  await page.getByText("As a command").click();
  await cloud.sh("demo", (await copied(page, "kilonova")).replace("job run", "job run -detach"));
  await visit(page, "Jobs");
  await expect(row(page, /shop .* 5 /)).toBeVisible();
  await audit(page, "jobs");
  await page.getByRole("link", { name: "shop", exact: true }).click();
  await press(page, "Stop");
  await page.getByLabel("Also delete the ports").check();
  await answer(page, "Stop");
  await slowly(page.getByText("No jobs yet.")).toBeVisible();
});

test("a dialog does only what it has said", async ({ page, open, cloud }) => {
  test.slow();
  writeFileSync(join(cloud.dir, "shop.hcl"), shop("m1.tiny").replace("metadata = {", "user_data = var.release\n$&"));
  const submit = (release: number) => cloud.sh("demo", `kilonova job run -var release=${release} shop.hcl || true`);
  await submit(1);
  await submit(2);
  await open("demo", "jobs/shop");
  await press(page, "Promote");
  await submit(3);
  await refused(page, "Promote", {}, "has version 3, not 2");
  await press(page, "Cancel");

  await tab(page, "Versions");
  await press(page, "Revert to version 1");
  await expect(page.getByRole("dialog")).toContainText("local disks are lost");
  await submit(4);
  await refused(page, "Revert", {}, "has changed since the plan");
});

test("a batch job is dispatched with parameters", async ({ page, open, cloud }) => {
  const group = { name: "work", flavor: "m1.tiny", image: "kilonova-guest", networks: [{ name: "private" }] };
  const job = { type: "batch", parameterized: { required: ["day"] }, groups: [group] };
  await cloud.api("demo", "PUT", "/v1/jobs/report", job);
  await open("demo", "jobs/report");
  await press(page, "Dispatch");
  await answer(page, "Dispatch", { Parameters: "day=monday" });
  await expect(row(page, /report-work-1-0 (starting|available|running)/)).toBeVisible();
  await choose(page, "report-work-1-0", "Log");
  await expect(page.getByRole("dialog")).toBeVisible();
  await audit(page, "job-log");
  await press(page, "Close");
  await tab(page, "Runs");
  await expect(row(page, /1 running 1 day=monday/)).toBeVisible();
  await audit(page, "job-runs");
});
