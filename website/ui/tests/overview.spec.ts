import { smallHosts } from "./cloud";
import { answer, audit, expect, press, test } from "./fixtures";
import { countClicks, region } from "./steps";

test.use({ settings: `${smallHosts()}server { lease_ttl = "6s" }` });

test("the first line says whether the cluster is well, and one click leads to the evacuation", async ({
  page,
  open,
  cloud,
}) => {
  const cutPower = await cloud.addHost();
  await cloud.sh("admin", "kilonova instance run -image kilonova-guest -flavor m1.tiny -count 2 -zone az2 db");
  await cloud.sh("demo", "kilonova instance run -image kilonova-guest -count 5 -flavor m1.medium -zone nova web");
  await open("admin");
  const clicks = await countClicks(page);
  const firstLine = region(page, "Health").getByRole("status");
  await expect(firstLine).toHaveText(/All is well: 1 of 1 server, 4 of 4 hosts up\. Leader host$/);
  await expect(page.getByRole("link", { name: /^Instances 7 / })).toBeVisible();
  await expect(region(page, "What still fits")).toContainText(/m1\.large limited by \w+ \d+ more/);
  await expect(region(page, "Last changes")).toContainText(/web-\d create by demo . succeeded/);
  await audit(page, "overview");

  await cutPower();
  await cloud.sh("admin", "kilonova flavor create -memory 9000000 -disk 1 huge; kilonova quota set demo ram=-1");
  await cloud.run("demo", "big", "-flavor huge -detach");
  await expect(firstLine).toContainText("Needs attention: 1 of 1 server, 3 of 4 hosts up.");
  const problems = page.getByRole("list", { name: "Problems" }).getByRole("listitem");
  await expect(problems).toHaveText([
    /Host sim-1 is down, with 2 instances on it host-down, for .* Next: kilonova host status sim-1/,
    /The state of 2 instances is unknown/,
    /Instance big is in error: No valid host.* in project demo/,
  ]);
  await expect(region(page, "What still fits")).toContainText(/huge.*none/);
  await audit(page, "overview-down");
  expect(await clicks()).toBe(0);

  await page.getByRole("link", { name: "Plan evacuation" }).click();
  const evacuation = region(page, "Evacuation of sim-1");
  await expect(evacuation.getByRole("status")).toContainText("0 of 2 can be built again"); // they asked for its zone
  expect(await clicks()).toBe(1);
  await expect(evacuation.getByRole("button", { name: "Evacuate…" })).toBeDisabled();
  await audit(page, "capacity-down");
});

test("a host that is down is fenced and evacuated", async ({ page, open, cloud }) => {
  const cutPower = await cloud.addHost();
  await cloud.sh("admin", "for n in 1 2 3; do kilonova host disable host-$n; done");
  await cloud.runMany("admin", "db", 2);
  await cloud.sh("admin", "kilonova instance pause db-2; for n in 1 2 3; do kilonova host enable host-$n; done");
  await cutPower();
  await open("admin");
  await page.getByRole("link", { name: "Plan evacuation" }).click();
  const evacuation = region(page, "Evacuation of sim-1");
  await expect(evacuation.getByRole("row", { name: /db-\d host-\d loses its local disks/ })).toHaveCount(2);
  await expect(evacuation.getByRole("status")).toContainText("Fence the host first");
  const typed = { "Type sim-1 to confirm": "sim-1" };
  await press(page, "Force down…");
  await answer(page, "Force down", typed);
  await press(page, "Undo forced down");
  await expect(evacuation.getByRole("button", { name: "Force down…" })).toBeVisible();
  await press(page, "Fence…");
  await page.getByLabel("Use no fence agent").check();
  await audit(page, "capacity-fence");
  await answer(page, "Fence", typed);
  await expect(region(page, "sim-1")).toContainText("by statement");
  // One refusal does not hold up the other instance, and the second attempt has only what is left.
  const refusal = { conflictingRequest: { code: 409, message: "not now" } };
  await page.route("**/action", (route) => route.fulfill({ status: 409, json: refusal }), { times: 1 });
  await press(page, "Evacuate…");
  await page.getByLabel("Type sim-1 to confirm").fill("sim-1");
  await press(page.getByRole("dialog"), "Evacuate");
  const results = page.getByRole("dialog", { name: "Evacuate failed for 1 of 2" });
  await expect(results.getByRole("row", { name: /db-/ })).toHaveText([/not now/, /accepted/]);
  await press(results, "Close");
  await expect(evacuation.getByRole("status")).toContainText("1 of 1 can");
  await press(page, "Evacuate…");
  await answer(page, "Evacuate", typed);
  await expect(region(page, "Instances on sim-1")).toContainText("It has no instances.");
  await expect(evacuation).toContainText("No instance is left");
  await page.goto(`${cloud.url}/ui/instances`);
  await expect(page.getByRole("row", { name: /db-\d (active|stopped)/ })).toHaveCount(2);
});

test("a user sees the project's instances, quota and failures", async ({ page, open, cloud }) => {
  await open("demo");
  await expect(page.getByText("No instances in demo yet.")).toBeVisible();
  await audit(page, "overview-user-empty");
  await cloud.sh("admin", "kilonova flavor create -memory 40000 -disk 1 huge");
  await cloud.runMany("demo", "web", 3);
  await cloud.sh("demo", "kilonova instance stop web-1; kilonova instance delete web-2");
  await expect(page.getByRole("list", { name: "Tasks" })).toContainText("web-2: delete");
  await cloud.run("demo", "big", "-flavor huge -detach");
  for (const name of ["Instances 3", "active 1", "stopped 1", "error 1"]) {
    await expect(page.getByRole("link", { name, exact: true })).toBeVisible();
  }
  await expect(region(page, "Quota")).toContainText(/Instances[23] of 10/);
  await expect(region(page, "Last changes")).toContainText("web-2 delete by demo");
  await expect(page.locator("body")).not.toContainText("host-");
  await audit(page, "overview-user");
  await region(page, "Health").getByRole("link", { name: "Show" }).click();
  await expect(region(page, "Why it failed")).toBeVisible();
});
