// `make picture` writes the README's picture, of a cloud with simulated hosts.
import { expect, test } from "./fixtures";

test.use({ hosts: 12, viewport: { width: 1280, height: 720 } });

test("the picture", async ({ page, open, cloud }) => {
  await cloud.sh(
    "admin",
    `kilonova quota set admin port=-1
     run() { kilonova instance run -image kilonova-guest "$@"; }
     run -flavor m1.large -count 140 worker; run -flavor m1.medium -count 60 web; run -flavor m1.large -count 3 db`,
  );
  await open("admin");
  await cloud.sh("admin", "kilonova instance migrate -live web-7; kilonova instance reboot db-2");
  await expect(page.getByRole("main")).toContainText("m1.large");
  await expect(page.getByRole("list", { name: "Tasks" })).toContainText("db-2: reboot-soft succeeded");
  await page.screenshot({ path: "../docs/dashboard.png" });
});
