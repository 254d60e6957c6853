import { answer, audit, expect, press, test } from "./fixtures";
import { copied, region, row } from "./steps";

const job = { groups: [{ name: "web", flavor: "m1.tiny", image: "kilonova-guest", networks: [{ name: "private" }] }] };

test("an administrator sees what uses a flavor, and stops another project's job", async ({ page, open, cloud }) => {
  await cloud.api("demo", "PUT", "/v1/jobs/shop", job);
  await open("admin", "access/flavors");
  await press(page, "Delete m1.tiny");
  await expect(region(page, "Used by")).toContainText("1 job version: shop/1");
  await audit(page, "flavor-uses");

  await open("admin", "jobs");
  await page.getByLabel("All projects").check();
  await row(page, /shop demo/)
    .getByRole("link")
    .click();
  await expect(page.getByRole("link", { name: "shop-web-0" })).toBeVisible();
  expect(await cloud.sh("admin", "kilonova job status -project demo shop")).toContain("shop-web-0");
  await press(page, "Stop");
  expect(await copied(page, "kilonova")).toContain("-project=");
  await answer(page, "Stop");
  await expect.poll(() => cloud.sh("demo", "kilonova instance list -json")).toBe("[]");
});

test("stopping several instances asks first, and the rest can be cancelled", async ({ page, open, cloud }) => {
  await cloud.api("demo", "PUT", "/v1/jobs/shop", job);
  await cloud.runMany("admin", "db", 6);
  await open("admin", "instances?projects=all");
  await expect(row(page, /running|active/)).toHaveCount(7);
  const held: (() => Promise<void>)[] = [];
  await page.route("**/action", (route) => held.push(() => route.continue()));
  await page.getByLabel("Choose all").check();
  await press(page, "Stop");
  await expect(page.getByRole("dialog")).toContainText(/In 2 projects: .*demo.*Of 1 job: shop/);
  await audit(page, "instances-stop");
  expect(held).toHaveLength(0);
  await answer(page, "Stop", { "Type 7 to confirm": "7" });
  await press(page, "Cancel the rest");
  await expect(page.getByText("Stop cancelled for 3 instances.")).toBeVisible();
  await Promise.all(held.map((release) => release()));
  await expect(page.getByRole("button", { name: "Cancel the rest" })).toBeHidden();
  expect(held).toHaveLength(4);
});
