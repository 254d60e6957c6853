import { answer, audit, expect, press, test } from "./fixtures";
import { choose, expectOff, refused, region, row, tab } from "./steps";

test("tags and metadata are edited, and the changes of others stay", async ({ page, open, cloud }) => {
  const id = await cloud.run("demo", "web", "-tag old -meta tier=back -meta gone=1 -meta $'text=two\\nlines'");
  const edit = async (what: string) => {
    await press(page, "More");
    await press(page, `Edit ${what}…`);
    await expect(page.getByRole("dialog")).toBeVisible();
  };
  await open("demo", `instances/${id}`);
  await edit("tags");
  for (const Tags of ["a/b", "..", "x".repeat(61)]) await refused(page, "Save", { Tags }, `“${Tags}” is no tag`);
  await cloud.sh("demo", "kilonova instance update -tag other web");
  await answer(page, "Save", { Tags: " <i>ä 100%?\n\nnew" });
  await edit("metadata");
  await refused(page, "Save", { Metadata: "tier" }, "is not KEY=VALUE");
  await refused(page, "Save", { Metadata: "a=1\na=2" }, "same key");
  await refused(page, "Save", { Metadata: "a/b=1" }, "a/b");
  await audit(page, "instance-metadata");
  await answer(page, "Save", { Metadata: "tier = front\nurl=a=b" });
  await expect(region(page, "Details")).toContainText("tier=front");
  const { tags, metadata } = await cloud.api("demo", "GET", `/v1/instances/${id}`);
  expect(tags.toSorted()).toEqual(["<i>ä 100%?", "new", "other"]);
  expect(metadata).toEqual({ tier: "front", url: "a=b", text: "two\nlines" });

  await cloud.sh("demo", "kilonova instance lock web");
  for (const action of ["Stop", "Delete", "Edit metadata…"]) await expectOff(page, action, /Unlock/);
  await cloud.addReader();
  await open("rita", `instances/${id}/snapshots`);
  for (const action of ["Edit tags…", "Edit metadata…", "Take a snapshot"]) await expectOff(page, action, /rule/);
});

test("an instance lists its disks and snapshots, and rolls back to one", async ({ page, open, cloud }) => {
  const id = await cloud.run("demo", "db", "-flavor m1.small");
  const other = await cloud.run("demo", "other", "-root-volume 1");
  await cloud.sh("demo", "kilonova instance snapshot other of-volumes");
  await open("demo", `instances/${other}/disks`);
  await expectOff(row(page, /root disk/), "Detach…", /root disk/);
  await tab(page, "Snapshots");
  await expectOff(page, "Roll back…", /snapshots of volumes/);

  await open("demo", `instances/${id}/disks`);
  await expect(row(page, /^Root disk \/dev\/\w+ \d+ GiB/)).toBeVisible();
  await audit(page, "instance-root-disk");
  await tab(page, "Snapshots");
  await press(page, "Take a snapshot");
  await answer(page, "Take", { Name: "before" });
  await expect(row(page, /active/)).toHaveText([/^before/]);
  await audit(page, "instance-snapshots");
  await choose(page, "before", "Roll back…");
  await answer(page, "Roll back", { "Type db to confirm": "db" });
  await tab(page, "Overview");
  await expect(region(page, "Details")).toContainText("Imagebefore");

  const chosen = page.getByLabel("Image", { exact: true }).locator(":checked");
  await page.keyboard.press("c");
  await expect(chosen).toHaveText("kilonova-guest");
  await open("demo", `instances/${id}/snapshots`);
  await choose(page, "before", "Create an instance from it…");
  await expect(page.getByRole("radio", { name: /m1.tiny.*disk too small for this image/ })).toBeVisible();
  await expect(page.getByRole("radio", { name: /m1.small/ })).toBeChecked();
  await audit(page, "create-from-snapshot");
  await page.getByRole("button", { name: /^Create/ }).click();
  await expect(page).toHaveURL(/console/);
  await open("demo", "instances/new");
  await expect(chosen).toHaveText("before");
});

test("a rebuild offers only the instance's own image, and wants its name", async ({ page, open, cloud }) => {
  const own = await cloud.run("demo", "web");
  await cloud.sh("demo", "kilonova volume create -image kilonova-guest -size 1 root");
  const fromVolume = await cloud.sh("demo", "kilonova instance run -t '{{.id}}' -flavor m1.tiny -volume root db");
  for (const [id, name, chosen] of [
    [own, "web", "kilonova-guest"],
    [fromVolume, "db", "Choose an image"],
  ]) {
    await open("demo", `instances/${id}`);
    await press(page, "More");
    await press(page, "Rebuild…");
    await expect(page.getByLabel("Image", { exact: true }).locator(":checked")).toHaveText(chosen);
    await expect(page.getByLabel(`Type ${name} to confirm`)).toBeVisible();
  }
  await page.getByLabel("Type db to confirm").fill("db");
  await press(page.getByRole("dialog"), "Rebuild");
  await expect(page.getByRole("dialog").getByRole("alert")).toContainText("Choose an image.");
});
