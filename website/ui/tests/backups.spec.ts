import type { Page } from "@playwright/test";
import { answer, audit, expect, press, test } from "./fixtures";
import { copied, region, row, tab, visit } from "./steps";

test.use({ hosts: 1 });

/** Presses a button in the menu of the first backup. */
async function choose(page: Page, action: string) {
  await page
    .getByRole("button", { name: /^Actions for/ })
    .first()
    .click();
  await page.getByRole("button", { name: action, exact: true }).press("Enter"); // also one that is off
}

const tasks = (page: Page) => page.getByRole("list", { name: "Tasks" });

test("an instance is backed up, restored to a new one and rolled back", async ({ page, open, cloud }) => {
  const id = await cloud.run("demo", "web");
  await open("demo", `instances/${id}/backups`);
  await expect(page.getByText("The instance has no backups.")).toBeVisible();
  await press(page, "Back up");
  await page.getByLabel("Target").fill("nowhere");
  await press(page.getByRole("dialog"), "Back up");
  await expect(page.getByRole("alert")).toContainText("nowhere");
  await answer(page, "Back up", { Target: "" });
  await expect(row(page, /available/)).toBeVisible();
  await audit(page, "instance-backups");

  await choose(page, "Verify…");
  await answer(page, "Verify");
  await expect(tasks(page)).toContainText("Intact: the backup of web");
  await expect(row(page, /verifying/)).toHaveCount(0);
  await choose(page, "Details");
  await expect(page.getByRole("dialog")).toContainText(/Consistency.*Verified/);
  await audit(page, "backup-details");
  await press(page, "Close");

  await choose(page, "Roll back…");
  await expect(tasks(page)).toContainText("Stop the instance first.");
  await choose(page, "Restore to a new instance…");
  await page.getByText("Networks, volume type and zone").click();
  await page.getByLabel("Name", { exact: true }).fill("by hand");
  await page.getByLabel("Networks", { exact: true }).fill("private=private");
  await page.getByLabel("Leave it stopped").check();
  await audit(page, "backup-restore");
  await cloud.sh("demo", await copied(page, "kilonova"));
  expect(await cloud.sh("demo", "kilonova instance status -t '{{.status}}' 'by hand'")).toBe("SHUTOFF");
  await page.getByLabel("Leave it stopped").uncheck();
  await page.getByLabel("Name", { exact: true }).fill("copy");
  await press(page.getByRole("dialog"), "Restore");
  await expect(page.getByRole("dialog")).toContainText("has new addresses");
  await press(page, "Close");
  await expect(page.getByRole("heading", { name: "copy" })).toBeVisible();
  await expect.poll(() => cloud.sh("demo", "kilonova instance status -t '{{.status}}' copy")).toBe("ACTIVE");

  await cloud.sh("demo", "kilonova instance stop web");
  await page.goto(`${cloud.url}/ui/instances/${id}/backups`);
  await choose(page, "Roll back…");
  expect(await copied(page, "kilonova")).toContain("backup restore -in-place");
  await audit(page, "backup-rollback");
  await answer(page, "Roll back", { "Type web to confirm": "web" });
  await expect(region(page, "History")).toContainText(/restore/i);
  await expect.poll(() => cloud.sh("demo", "kilonova operation list -instance web")).toMatch(/restore.*succeeded/i);
});

test("the backups of a deleted instance stay, and a reader changes none", async ({ page, open, cloud }) => {
  await cloud.sh("admin", "echo kilonova | kilonova user create -password-stdin -project demo -role reader rita");
  const id = await cloud.run("demo", "old");
  await cloud.run("admin", "secret");
  await cloud.sh("admin", "kilonova backup create secret");
  await cloud.sh("demo", "kilonova backup create old; kilonova instance delete old");

  await open("rita", `instances/${id}`);
  await page.getByRole("link", { name: "Its backups" }).click();
  await expect(row(page, /old \(deleted\)/)).toBeVisible();
  await visit(page, "Backups");
  await expect(row(page, /available/)).toHaveCount(1);
  for (const [action, rule] of Object.entries({
    "Restore to a new instance…": "restore",
    "Verify…": "verify",
    "Delete…": "delete",
  })) {
    await choose(page, action);
    await expect(tasks(page)).toContainText(`kilonova:backups:${rule}`);
  }
  await tab(page, "Policies");
  await page.getByRole("button", { name: "Set a policy" }).press("Enter");
  await expect(tasks(page)).toContainText("kilonova:backup_policies:set");

  await open("admin", "backups?projects=all");
  await expect(row(page, /available/)).toHaveCount(2);
  await audit(page, "backups");
  await page.getByLabel("Filter").fill("deleted");
  await choose(page, "Roll back…");
  await expect(tasks(page)).toContainText("The instance was deleted.");
  await choose(page, "Restore to a new instance…");
  await expect(page.getByLabel("Create it in demo")).toBeChecked();
  await answer(page, "Restore", { Name: "back" });
  await expect.poll(() => cloud.sh("demo", "kilonova instance status -t '{{.status}}' back")).toBe("ACTIVE");

  await open("demo", "backups");
  await choose(page, "Delete…");
  await expect(page.getByRole("dialog")).toContainText("no other available backup");
  await answer(page, "Delete");
  await expect(page.getByText("No backups yet.")).toBeVisible();
});

test.describe(() => {
  test.use({
    settings: `plugin "fake" {
      config { failures = [{ method = "open_disks", kind = "invalid", message = "no scratch space" }] }
    }`,
  });

  test("a policy shows its overdue instances, as the overviews do", async ({ page, open, cloud }) => {
    test.slow(); // its first run is at the next full minute
    await cloud.run("demo", "web", "-tag prod");
    await open("demo", "backups/policies");
    await expect(page.getByText("No policies yet.")).toBeVisible();
    await press(page, "Set a policy");
    await page.getByLabel("Name", { exact: true }).fill("often");
    await page.getByLabel("Cron").fill("often");
    await press(page.getByRole("dialog"), "Set");
    await expect(page.getByRole("alert")).toContainText("cron");
    await audit(page, "policy-set");
    await answer(page, "Set", { Cron: "* * * * *", Tag: "prod", Last: "2", Weekly: "" });
    await expect(row(page, /^often/)).toContainText("last=2, daily=7");

    await expect(region(page, "Overdue instances")).toContainText(/web.*never.*failed/, { timeout: 150_000 });
    await audit(page, "policies");
    await visit(page, "Overview");
    await expect(region(page, "Health")).toContainText("web");
    await audit(page, "overview-overdue");
    await open("admin");
    await expect(region(page, "Health")).toContainText(/with warnings.*overdue for instance web/);
    await region(page, "Health").getByRole("link", { name: "Show" }).click();
    await expect(region(page, "Overdue instances")).toContainText("no scratch space");

    await open("demo", "backups/policies");
    await press(page, "Set a policy");
    await page.getByLabel("Name", { exact: true }).fill("often");
    await expect(page.getByRole("dialog")).toContainText("This replaces the policy");
    await press(page, "Cancel");
    await choose(page, "Change…");
    await page.getByLabel("Monthly").fill("6");
    await cloud.sh("demo", await copied(page, "kilonova"));
    await expect(row(page, /^often/)).toContainText(/last=2, daily=7, monthly=6.*with the tag prod/);
    await answer(page, "Set", { Cron: "@daily", "Time zone": "Europe/Berlin" });
    await expect(row(page, /^often/)).toContainText("@daily Europe/Berlin");
    await choose(page, "Delete…");
    await answer(page, "Delete");
    await expect(page.getByText("No policies yet.")).toBeVisible();
  });
});
