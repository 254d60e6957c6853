// TestDashboardConsolesRealGuest in e2e runs this, with a real guest of the user demo.
import { execFileSync } from "node:child_process";
import { expect, test } from "@playwright/test";
import { press } from "./fixtures";

const url = process.env.KILONOVA_URL;

test("the screen and the serial line work inside the page, and end with the user's role", async ({ page, context }) => {
  await context.request.post(`${url}/ui/session`, { data: { user: "demo", password: "kilonova" } });
  // Chromium drops its requests when the machine's addresses change, as they do in the tests beside this one.
  await expect(async () => {
    await page.goto(`${url}/ui/instances`);
    await expect(page.getByRole("link", { name: "guest" })).toBeVisible();
  }).toPass({ timeout: 120_000 });
  await page.getByRole("link", { name: "guest" }).click();
  await page.getByRole("link", { name: "Console" }).click();
  const frame = page.frameLocator("iframe");
  const enter = async (text: string) => {
    await page.keyboard.type(`${text}\n`, { delay: 50 });
  };

  await press(page, "Serial");
  await expect(frame.getByRole("status")).toContainText("Connected");
  await frame.locator(".xterm").click();
  const dialogue = { "": "login:", root: "Password:", kilonova: "#", 'echo "<script>$((6*7))"': "<script>42" };
  for (const [text, prompt] of Object.entries(dialogue)) {
    await enter(text);
    await expect(frame.locator("body")).toContainText(prompt);
  }

  await page.getByRole("link", { name: "Log", exact: true }).click();
  await expect(page.getByRole("region", { name: "Console log" })).toContainText("<script>42");
  await page.getByRole("link", { name: "Console" }).click();

  // The screen is pixels, but the guest logs a login there. A wrong one is tried again.
  await expect(frame.getByRole("status")).toContainText("Connected");
  const id = page.url().match(/instances\/([^/]+)/)[1];
  const kilonova = (...words: string[]) => execFileSync(process.env.KILONOVA_BIN, words).toString();
  await frame.locator("canvas").click();
  await expect(async () => {
    for (const text of ["root", "kilonova"]) {
      const before = await frame.locator("canvas").screenshot();
      await enter(text);
      await expect.poll(async () => before.equals(await frame.locator("canvas").screenshot())).toBe(false);
    }
    await expect.poll(() => kilonova("instance", "console", id), { timeout: 5000 }).toContain("login on 'tty1'");
  }).toPass({ timeout: 120_000 });
  if (process.env.SCREENSHOTS) await page.screenshot({ path: `${process.env.SCREENSHOTS}/console.png` });

  // The project may have two consoles.
  for (const status of ["Connected", "too many sessions"]) {
    const tab = await context.newPage();
    await tab.goto(page.url());
    await expect(tab.frameLocator("iframe").getByRole("status")).toContainText(status);
  }

  kilonova("role", "revoke", "-project=demo", "member", "demo");
  await expect(frame.getByRole("status")).toContainText("Disconnected", { timeout: 60_000 });
});
