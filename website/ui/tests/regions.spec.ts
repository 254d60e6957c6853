import { audit, expect, press, test } from "./fixtures";

test.use({ regions: 2 });

test("a tab shows the region that it has chosen, and follows its changes", async ({ cloud, open, page }) => {
  await cloud.run("demo", "at-home");
  await open("demo", "instances");
  await expect(page.getByRole("link", { name: "at-home" })).toBeVisible();
  await press(page.getByRole("banner"), "RegionOne");
  await press(page, "RegionTwo");
  await expect(page.getByRole("banner").getByRole("button", { name: "RegionTwo" })).toBeVisible();
  await expect(page.getByRole("banner").getByRole("status")).toContainText("live");
  await cloud.run("demo", "abroad", "-region RegionTwo");
  await expect(page.getByRole("link", { name: "abroad" })).toBeVisible();
  await expect(page.getByRole("link", { name: "at-home" })).toHaveCount(0);
  await audit(page, "regions");
});
