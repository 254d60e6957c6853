import { answer, audit, expect, test } from "./fixtures";
import { choose, expectOff, refused, row, tab } from "./steps";

test("a volume is backed up, restored and rolled back, and an administrator sees all projects", async ({
  page,
  open,
  cloud,
}) => {
  await cloud.run("demo", "db");
  await cloud.sh("demo", "kilonova volume create -size 1 data; kilonova volume attach data db");
  await open("demo", "volumes");
  await choose(page, "data", "Back up…");
  await answer(page, "Back up", { Name: "monday" });
  await expect(row(page, /^monday available data full 1 GiB/)).toBeVisible();
  await tab(page, "Volumes");
  await choose(page, "data", "Back up…");
  await page.getByLabel("Incremental").check();
  await answer(page, "Back up", { Name: "tuesday" });
  await expect(row(page, /^tuesday available data incremental/)).toBeVisible();
  await expectOff(row(page, /^monday/), "Delete…", /incremental/);
  await expectOff(row(page, /^monday/), "Roll back…", /Detach/);
  await audit(page, "volume-backups");

  await cloud.sh("demo", "kilonova volume detach data db");
  await choose(page, "monday", "Roll back…");
  await refused(page, "Roll back", { "Type data to confirm": "yes" }, "Type data");
  await answer(page, "Roll back", { "Type data to confirm": "data" });
  await choose(page, "tuesday", "Restore to a new volume…");
  await answer(page, "Restore", { Name: "copy" });
  await expect(row(page, /^(copy|data) available/)).toHaveCount(2);
  await cloud.sh("demo", "kilonova volume snapshot create data noon");

  await cloud.addReader();
  await open("rita", "volumes/backups?projects=all");
  await expectOff(row(page, /^tuesday/), "Delete…", /backup:delete/);
  await expectOff(row(page, /^tuesday/), "Roll back…", /backup:restore/);
  await expect(page.getByLabel("All projects")).toHaveCount(0);

  await open("admin", "volumes");
  await expect(page.getByText("No volumes yet.")).toBeVisible();
  await page.getByLabel("All projects").check();
  await expectOff(row(page, /^data in demo/), "Back up…", /its project/);
  await audit(page, "volumes-all");
  await tab(page, "Snapshots");
  await expect(row(page, /^noon in demo/)).toBeVisible();
  await tab(page, "Volume backups");
  await choose(page, "tuesday", "Delete…");
  await answer(page, "Delete");
  await expect(row(page, /day in demo/)).toHaveText([/monday/]);
});
