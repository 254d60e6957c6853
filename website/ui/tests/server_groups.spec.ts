import { answer, audit, expect, press, test } from "./fixtures";
import { copied, expectOff, refused, row } from "./steps";

test("a server group is created, gets members and is deleted", async ({ page, open, cloud }) => {
  await open("demo", "server-groups");
  await press(page, "Create a server group");
  await refused(page, "Create", { Name: " ", "Instances per host": "2" }, /name/);
  await audit(page, "server-group-create");
  for (const program of ["kilonova", "openstack"]) {
    await page.getByLabel("Name").fill(program);
    await cloud.sh("demo", await copied(page, program));
  }
  await answer(page, "Create", { Name: "<b>near", Policy: "affinity" });
  await expect(row(page, /anti-affinity, 2 per host/)).toHaveCount(2);
  await cloud.run("demo", "db", "-server-group '<b>near'");
  await expect(row(page, /^<b>near affinity db/)).toBeVisible();
  await audit(page, "server-groups");

  await cloud.addReader();
  await open("rita", "server-groups");
  for (const action of ["Create a server group", "Delete <b>near"]) await expectOff(page, action, /rule/);
  await open("admin", "server-groups?projects=all");
  await press(page, "Delete <b>near");
  await answer(page, "Delete");
  await expect(row(page, /in demo/)).toHaveCount(2);
});
