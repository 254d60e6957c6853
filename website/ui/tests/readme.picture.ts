// `make picture` writes the README's picture, of a cloud with simulated hosts.
import { smallHosts } from "./cloud";
import { expect, test } from "./fixtures";
import { region } from "./steps";

test.use({
  hosts: 24,
  settings: smallHosts(`latency = { live_migrate = "10m", reboot = "10m" }`),
  viewport: { width: 1280, height: 780 },
});

test("the picture", async ({ page, open, cloud }) => {
  await cloud.sh(
    "admin",
    `kilonova quota set admin port=-1
     run() { kilonova instance run -image kilonova-guest "$@"; }
     run -flavor m1.large -count 90 worker; run -flavor m1.medium -count 60 web; run -flavor m1.large -count 3 db`,
  );
  await open("admin");
  await cloud.sh("admin", "kilonova instance migrate -detach -live web-7; kilonova instance reboot -detach db-2");
  await expect(region(page, "What still fits")).toContainText("m1.large");
  await expect(region(page, "Under way")).toContainText("db-2");
  await page.screenshot({ path: "../docs/dashboard.png" });
});
