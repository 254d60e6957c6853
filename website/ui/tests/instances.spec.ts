import { answer, audit, expect, press, test } from "./fixtures";
import { tab } from "./steps";

test("c and Enter make an instance and open its console", async ({ page, open }) => {
  await open("demo", "instances");
  await expect(page.getByText("No instances in demo yet.")).toBeVisible();
  await audit(page, "instances-empty");
  await page.keyboard.press("c");
  await page.keyboard.press("Enter");
  await expect(page.locator("iframe")).toHaveAttribute("src", /^\/console\/vnc\?token=/);
  await expect(page.getByRole("list", { name: "Tasks" })).toContainText("create succeeded after");
});

test("the placement is shown before Create", async ({ page, open, cloud }) => {
  await cloud.sh("admin", "kilonova flavor create -memory 9000000 -disk 1 huge; kilonova host disable host-3");
  await open("admin", "instances/new");
  await page.getByLabel("Name").fill("web");
  await page.getByLabel("Count").fill("20");
  const preview = page.getByRole("region", { name: "Where it would go" });
  await expect(preview).toContainText(/20 of 20 fit: host-[12] ×\d+/);
  await expect(preview).toContainText("ComputeFilter 1");
  await expect(page.locator("label", { hasText: "huge" })).toContainText("no host can take it");
  await expect(page.getByText("no host can take it", { exact: true })).toHaveCount(1);
  await audit(page, "create");
  expect((await cloud.api("admin", "GET", "/v1/instances")).instances).toEqual([]);
  await page.keyboard.press("Control+Enter");
  await expect(page.getByRole("grid")).toHaveAttribute("aria-rowcount", "21");
  await expect(page.getByRole("row", { name: /web-20 active \d/ })).toBeVisible();
  await audit(page, "instances");
});

test("one click leads from a red row to the reasons and to what would fit", async ({ page, open, cloud }) => {
  await cloud.sh("admin", "kilonova flavor create -memory 9000000 -disk 1 huge; kilonova quota set demo ram=-1");
  await open("demo", "instances");
  await cloud.run("demo", "big", "-flavor huge -detach");
  await page
    .getByRole("row", { name: /big error/ })
    .getByRole("link", { name: "Why" })
    .click();
  const why = page.getByRole("region", { name: "Why it failed" });
  await expect(why).toContainText("PlacementCapacity 3");
  await expect(why).toContainText("What would fit now: m1.tiny");
  await expect(page.locator("body")).not.toContainText("host-1");
  await expect(page.getByRole("listitem").filter({ hasText: "No valid host was found." })).toBeVisible();
  await expect(page.getByRole("main").getByRole("button").first()).toHaveText("Delete");
  await expect(page.getByRole("button", { name: /Stop|Rescue|reboot/, includeHidden: true })).toHaveCount(0);
  await audit(page, "instance-failed");
  await press(page, "Dismiss big: create failed");
  await expect(page.getByRole("list", { name: "Tasks" })).toBeEmpty();
});

test("Ctrl K finds by name, id, address and host", async ({ page, open, cloud }) => {
  await cloud.runMany("admin", "web", 12);
  const [{ id }] = (await cloud.api("admin", "GET", "/v1/instances?name=web-1")).instances;
  const [port] = (await cloud.api("admin", "GET", `/network/v2.0/ports?device_id=${id}`)).ports;
  await open("admin");
  const find = async (text: string) => {
    await page.keyboard.press("Control+k");
    await page.keyboard.type(text);
    await page.keyboard.press("Enter");
  };
  for (const text of ["WEB-1", id.slice(0, 8), port.fixed_ips[0].ip_address]) {
    await find(text);
    await expect(page).toHaveURL(new RegExp(`instances/${id}$`));
    await page.goBack();
  }
  await find("host-2");
  await expect(page).toHaveURL(/hosts\/./);
  await page.keyboard.press("Control+k");
  await page.keyboard.type("web");
  await expect(page.getByRole("dialog").getByRole("option")).toHaveCount(8);
  await audit(page, "palette");
});

test("the list is filtered, sorted, chosen from and acted on by keyboard", async ({ page, open, cloud }) => {
  await cloud.run("admin", "db");
  await cloud.runMany("admin", "web", 300);
  await open("admin", "instances?sort=Name");
  const grid = page.getByRole("grid");
  await expect(grid).toHaveAttribute("aria-rowcount", "302");
  expect(await page.getByRole("row").count()).toBeLessThan(40);
  const keys = async (...all: string[]) => {
    for (const key of all) await page.keyboard.press(key);
  };
  await grid.focus();
  await keys("End", "x", "ArrowUp", "x", ".");
  await expect(page.getByRole("button", { name: "Stop" })).toBeFocused();
  await keys("Enter");
  await expect(page.getByRole("dialog")).toContainText("Stop 2 instances?");
  await keys("Tab", "Enter");
  await expect(page.getByRole("dialog")).toBeHidden();
  await keys("/");
  await page.keyboard.type("state:stopped web");
  await expect(page).toHaveURL(/q=state%3Astopped\+web/);
  await expect(grid.getByRole("link")).toHaveText(["web-299", "web-300"]);
  await audit(page, "instances-chosen");

  await page.getByLabel("Filter").fill("nothing");
  await press(page, "Clear the filter");
  await page.getByLabel("Filter").fill("web-1");
  await page.getByLabel("Choose all").check();
  await press(page, "Delete");
  await audit(page, "instances-delete");
  await answer(page, "Delete", { "Type 111 to confirm": "111" });
  await expect(page.getByText("Nothing matches")).toBeVisible();
  await press(page, "Clear the filter");
  await expect(grid).toHaveAttribute("aria-rowcount", "191");
  await grid.focus();
  await keys("Home", "Enter");
  await expect(page.getByRole("heading", { level: 1 })).toHaveText("db");
});

test("an instance's page resizes, attaches and shows the steps", async ({ page, open, cloud }) => {
  await cloud.sh("admin", "kilonova volume create -size 1 data");
  await open("admin", `instances/${await cloud.run("admin", "web")}`);
  const state = page.getByRole("main").getByRole("status").first();
  await press(page, "More");
  await press(page, "Resize…");
  await answer(page, "Resize");
  await press(page, "Confirm the resize");
  await expect(state).toContainText("active on host-");
  await expect(page.getByRole("region", { name: "Details" })).toContainText("m1.small");
  await audit(page, "instance");

  await tab(page, "History");
  await page.locator("summary", { hasText: /^resize/ }).click();
  await expect(page.getByRole("listitem").filter({ hasText: "import" })).toContainText(/ s ?host-/);
  await audit(page, "instance-history");

  await tab(page, "Disks");
  await press(page, "Attach a volume");
  await answer(page, "Attach");
  await expect(page.getByRole("row", { name: /data in-use \/dev\/vdb/ })).toBeVisible();
  await audit(page, "instance-disks");
  await press(page, "Detach…");
  await answer(page, "Detach");
  await expect(page.getByText("The instance has no volumes.")).toBeVisible();

  await tab(page, "Networks");
  await press(page, "Add a floating IP");
  await answer(page, "Add");
  await expect(page.getByRole("table")).toContainText(/172\.24\.4\.\d+/);
  await audit(page, "instance-networks");

  await tab(page, "Log");
  await audit(page, "instance-log");
  await tab(page, "Console");
  await audit(page, "instance-console");
  await press(page, "More");
  await press(page, "Delete");
  await answer(page, "Delete");
  await expect(page.getByText("No instances in admin yet.")).toBeVisible();
});

test("an administrator sees whose an instance is, and acts for its project", async ({ page, open, cloud }) => {
  await cloud.run("demo", "web");
  await open("admin", "instances?projects=all");
  await expect(page.getByRole("row", { name: /web active .* demo/ })).toBeVisible();
  await page.getByRole("link", { name: "web" }).click();
  await expect(page.getByRole("main").getByRole("status").first()).toContainText("in demo");
  await tab(page, "Networks");
  await expect(page.getByRole("row", { name: /^private/ })).toBeVisible();
  await press(page, "Add a floating IP");
  await answer(page, "Add");
  await expect(page.getByRole("table")).toContainText(/172\.24\.4\.\d+/);
  expect(await cloud.sh("demo", "kilonova floating-ip list")).toContain("172.24.4.");
  await page.goto(`${cloud.url}/ui/instances?projects=all`);
  await expect(page.getByRole("gridcell", { name: /^172[\d.]+, 10[\d.]+$/ })).toBeVisible();
});

test.describe(() => {
  test.use({ hosts: 11 });

  test("filters find instances that the tab does not hold, and host-1 is not host-11", async ({
    page,
    open,
    cloud,
  }) => {
    await cloud.runMany("admin", "web", 11);
    // As with more than 100,000, the tab gets only the newest.
    await page.route(/\/v1\/instances\?.*limit=(200|100000)$/, (route) =>
      route.continue({ url: route.request().url().replace(/\d+$/, "2") }),
    );
    await open("admin", "instances?projects=all");
    const status = page.getByRole("main").getByRole("status");
    await expect(status).toHaveText(/^2; 9 older ones need/);
    for (const [filter, found] of Object.entries({ "host:host-1": 1, "state:act": 11, "flavor:m1.tiny web-1": 3 })) {
      await page.getByLabel("Filter").fill(filter);
      await expect(status).toHaveText(`${found}`);
    }
  });
});
