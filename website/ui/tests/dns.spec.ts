import { answer, audit, expect, press, test } from "./fixtures";
import { copied, expectOff, refused, region, row, tab } from "./steps";

test("an administrator creates a zone, in which a member publishes a name", async ({ page, open, cloud }) => {
  await open("admin", "networks/dns");
  await press(page, "Create a zone");
  await refused(page, "Create", { Domain: "no domain", Projects: "demo" }, "no domain");
  await refused(page, "Create", { Domain: "cloud.example.org", Projects: "demo, nobody" }, "nobody");
  await audit(page, "dns-zone");
  await answer(page, "Create", { Projects: "demo" });
  await press(page, "Create a zone");
  await refused(page, "Create", { Domain: "Cloud.example.org.", Projects: "admin" }, "exists already");

  await open("demo", "networks");
  await press(page, "Create a network");
  await answer(page, "Create", { Name: "web", Router: "new" });
  await tab(page, "DNS");
  await expectOff(page, "Create a zone", /set_zone/);
  await press(page, "Set the domain of web");
  await refused(page, "Save", { Domain: "a..b" }, "a..b");
  await answer(page, "Save", { Domain: "cloud.example.org" });
  await cloud.run("demo", "www", "-network web");
  await cloud.sh("demo", "kilonova floating-ip create -instance www");
  await expect(row(page, /^www.cloud.example.org.? 172\S+ published/)).toBeVisible();
  await audit(page, "dns");

  await open("admin", "networks/dns");
  await page.getByRole("button", { name: "Edit cloud.example.org" }).click();
  await expect(page.getByLabel("Projects", { exact: true })).toHaveValue("demo");
  await page.getByLabel("Projects", { exact: true }).fill("admin");
  await cloud.sh("admin", await copied(page, "kilonova"));
  await page.reload();
  await expect(row(page, /^www.* in demo .* not published/)).toBeVisible();
  await page.getByRole("button", { name: "Delete cloud.example.org" }).click();
  await answer(page, "Delete");
  await expect(region(page, "Zones")).toContainText("No zone");
});
