import { smallHosts } from "./cloud";
import { answer, audit, expect, press, test } from "./fixtures";
import { copied, countClicks, region } from "./steps";

const check = `{ name = "kvm", passed = false, text = "no nested KVM", cure = "modprobe kvm_amd" }`;

test.use({ settings: smallHosts(`latency = { live_migrate = "3s", reboot = "10m" }\n checks = [${check}]`) });

test("four clicks empty a host, and show first where each instance would go", async ({ page, open, cloud }) => {
  await cloud.sh("admin", "kilonova instance run -image kilonova-guest -count 9 -flavor m1.medium web");
  await open("admin");
  const clicks = await countClicks(page);
  await page.getByRole("navigation", { name: "Pages" }).getByRole("link", { name: "Hosts" }).click();
  await page.getByRole("option", { name: /^host-1 up/ }).click();
  await expect(region(page, "host-1")).toContainText("no nested KVM");
  await audit(page, "capacity");
  await press(page, "Drain…");
  const dialog = page.getByRole("dialog");
  await expect(dialog.getByRole("status")).toContainText("3 of 3 can migrate.");
  await expect(dialog.getByRole("row", { name: /web-\d host-[23] live/ })).toHaveCount(3);
  await audit(page, "capacity-plan");
  expect(await cloud.sh("admin", "kilonova host status -t '{{.disabled}} {{.instances}}' host-1")).toBe("false 3");
  await answer(page, "Drain");
  await expect(region(page, "Drain").getByRole("row", { name: /moving/ })).not.toHaveCount(0);
  await expect(region(page, "Last drain").getByRole("status")).toHaveText(/ complete/);
  await expect(region(page, "Last drain")).toContainText("3 of 3");
  await expect(region(page, "Instances on host-1")).toContainText("It has no instances.");
  expect(await clicks()).toBe(4);
  await audit(page, "capacity-emptied");
  await press(page, "Enable");

  await page.getByRole("option", { name: /^host-1 up/ }).click();
  await page.keyboard.press("ArrowRight");
  await press(region(page, "host-2"), "Drain…");
  await cloud.sh("admin", (await copied(page, "kilonova")).replace("drain", "drain -detach -parallel 1"));
  await press(dialog, "Cancel");
  await press(region(page, "Drain"), "Cancel…");
  await answer(page, "Cancel the drain");
  await expect(region(page, "Last drain").getByRole("status")).toContainText("cancelled");

  await page.goto(`${cloud.url}/ui/capacity?view=table`);
  await expect(page.getByRole("row", { name: /host-2 nova disabled/ })).toBeVisible();
  await audit(page, "capacity-table");
  await page.getByLabel("With room for").selectOption("m1.tiny");
  await expect(page.getByRole("row", { name: /host-/ })).toHaveText([/host-1/, /host-3/]);
  await page.getByRole("link", { name: "host-3" }).click();
  for (const program of ["kilonova", "openstack", "curl"]) {
    await press(page, "Disable…");
    await page.getByLabel("Reason").fill(`it's ${program}`);
    await cloud.sh("admin", await copied(page, program));
    await press(dialog, "Cancel");
    await expect(region(page, "host-3")).toContainText(`it's ${program}`);
    await press(page, "Enable");
  }
});

test("the map of 10,000 hosts has few elements", async ({ page, open }) => {
  await page.route(/\/v1\/hosts\?/, async (route) => {
    const response = await route.fetch();
    const { columns } = await response.json();
    const many = (of: (i: number) => unknown) => Array.from({ length: 10_000 }, (_, i) => of(i));
    for (const name of Object.keys(columns)) columns[name] = Array(10_000).fill(columns[name][0]);
    const own = columns.id[0];
    Object.assign(columns, {
      id: many((i) => (i ? `id-${i}` : own)),
      name: many((i) => `node-${i}`),
      zone: many((i) => `az${Math.floor(i / 2000)}`),
      status: many((i) => (i % 701 === 700 ? "down" : "up")),
      disabled: many((i) => i % 331 === 330),
      memory_claimed_mib: many((i) => (i * i * 7919) % 32768),
    });
    await route.fulfill({ response, json: { total: 10_000, columns } });
  });
  await open("admin", "capacity");
  const map = page.getByRole("listbox", { name: "Hosts" });
  await expect(map.getByRole("group")).toHaveCount(5);
  await map.press("End");
  await expect(map.getByRole("option", { name: /^node-9999, up/ })).toBeInViewport();
  await map
    .locator("svg")
    .first()
    .click({ position: { x: 18, y: 5 }, force: true });
  await expect(map.getByRole("option")).toHaveAccessibleName(/^node-1, up/);
  await map.press("ArrowDown");
  await map.press("ArrowUp");
  await map.press("ArrowLeft");
  await expect(region(page, "node-0")).toBeVisible();
  expect(await map.locator("*").count()).toBeLessThan(100);
  await audit(page, "capacity-large");
});

test("operations show their steps, and can be filtered and cancelled", async ({ page, open, cloud }) => {
  await open("admin", "operations");
  await expect(page.getByText("No operations yet.")).toBeVisible();
  await audit(page, "operations-empty");
  await cloud.runMany("demo", "web", 4);
  await cloud.sh("demo", "kilonova instance reboot -detach web-2");
  const operations = region(page, "Operations").getByRole("group");
  await expect(operations).toHaveCount(5);
  await operations.first().getByText("reboot soft").click();
  await expect(operations.first()).toContainText("demo in demo");
  await expect(operations.first().getByRole("listitem").last()).toContainText(/host-\d/);
  await audit(page, "operations");
  await page.getByLabel("State").selectOption("running");
  await expect(page).toHaveURL(/state=running/);
  await expect(operations).toHaveCount(1);
  await operations.getByText("reboot soft").click();
  await press(page, "Cancel…");
  await answer(page, "Fail and undo");
  await expect(page.getByText("No operation matches.")).toBeVisible();
  await page.goto(`${cloud.url}/ui/operations?kind=create&host=host-1`);
  await expect(operations.first()).toContainText(/create . succeeded/);
  expect(await operations.count()).toBeLessThan(4);
});

test("the cluster's page has servers, duties, members and stores", async ({ page, open, cloud }) => {
  await open("admin", "cluster");
  await expect(page.getByRole("row", { name: /^host ok leader/ })).toBeVisible();
  await expect(page.getByRole("button", { name: "Transfer leadership…" })).toBeDisabled();
  await expect(region(page, "Duties of the leader")).toContainText("No duty is failing.");
  await expect(page.getByRole("row", { name: /^host alive server\+client/ })).toBeVisible();
  await expect(page.getByRole("row", { name: /^host-\d fake up/ })).toHaveCount(3);
  await expect(region(page, "Certificates")).toContainText(/without TLS|this server/);
  await expect(page.getByRole("alert")).toHaveCount(0);
  await audit(page, "cluster");
  await cloud.stop();
  await expect(region(page, "Servers").getByRole("alert")).toContainText("cannot be reached");
  await audit(page, "cluster-lost");
});
