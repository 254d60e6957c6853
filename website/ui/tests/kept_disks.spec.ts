import { answer, audit, expect, press, test } from "./fixtures";
import { choose, expectOff, region, row, visit } from "./steps";

test.use({ settings: 'server { lease_ttl = "6s" }' });

test("the owner gets a kept disk back, deletes it, and acknowledges the loss", async ({ page, open, cloud }) => {
  test.slow();
  await open("demo", "kept-disks");
  await expect(page.getByText("No kept disks.")).toBeVisible();
  await cloud.addHost();
  await cloud.sh("admin", "for n in 1 2 3; do kilonova host disable host-$n; done");
  const id = await cloud.run("demo", "db");
  await cloud.sh("admin", "for n in 1 2 3; do kilonova host enable host-$n; done");
  cloud.simulator?.kill("SIGSTOP");
  await expect(() => cloud.sh("admin", "kilonova host fence -confirm-off sim-1")).toPass();
  await cloud.sh("admin", `kilonova instance evacuate ${id}`);

  await visit(page, "Overview");
  const problem = region(page, "Health").getByRole("listitem").filter({ hasText: "db has lost its disks" });
  await problem.getByRole("link", { name: "Show" }).click();
  await expect(row(page, /db unreachable root .* evacuation .* you delete it/)).toBeVisible();
  await expectOff(page, "Restore to a volume…", /host is down/);
  await expect(page.locator("body")).not.toContainText("sim-1");
  await audit(page, "kept-disks");

  cloud.simulator?.kill("SIGCONT");
  await expect(row(page, /db available root/)).toBeVisible({ timeout: 60_000 });
  await choose(page, "db", "Restore to a volume…");
  await answer(page, "Restore", { Name: "rescued" });
  await expect(row(page, /rescued available/)).toBeVisible({ timeout: 60_000 });

  await visit(page, "Kept disks");
  await choose(page, "db", "Delete…");
  await answer(page, "Delete");
  await expect(page.getByText("No kept disks.")).toBeVisible();
  await press(page, "Acknowledge the loss of db");
  await answer(page, "Acknowledge");
  await expect(page.getByText("Instances that got blank disks")).toBeHidden();
  expect(await cloud.sh("demo", "kilonova status")).toBe("All is well.");
});
