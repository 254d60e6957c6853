// Steps that the tests of several pages take.
import { generateKeyPairSync } from "node:crypto";
import { readFileSync } from "node:fs";
import type { Locator, Page } from "@playwright/test";
import { expect, press } from "./fixtures";

/** Follows a link in the list of pages. */
export const visit = (page: Page, name: string) =>
  page.getByRole("navigation").first().getByRole("link", { name, exact: true }).click();

export const tab = (page: Page, name: string) =>
  page.getByRole("navigation", { name: "Views" }).getByRole("link", { name }).click();

export const row = (page: Page | Locator, name: RegExp) => page.getByRole("row", { name });

/** Presses a button in the menu of a row. */
export async function choose(page: Page, item: string, action: string) {
  await press(page, `Actions for ${item}`);
  await press(page, action);
}

/** Returns the text of "Copy as" for a program: that of the open dialog, or else the page's. */
export async function copied(page: Page, program: string): Promise<string> {
  const copy = page.getByRole("group", { name: "Copy as" }).last();
  await press(copy, program);
  return (await copy.locator("pre").textContent()) ?? "";
}

/** Returns a function that says how often the user has clicked since. */
export async function countClicks(page: Page): Promise<() => Promise<number>> {
  await page.evaluate(`window.clicks = 0; addEventListener("click", () => window.clicks++, true)`);
  return () => page.evaluate("window.clicks");
}

export const region = (page: Page, name: string) => page.getByRole("region", { name, exact: true });

export const file = (name: string, content: string | Buffer) => ({
  name,
  mimeType: "application/octet-stream",
  buffer: Buffer.from(content),
});

/** Returns a new public key in OpenSSH's form. */
export function publicKey(): string {
  const raw = generateKeyPairSync("ed25519").publicKey.export({ type: "spki", format: "der" }).subarray(-32);
  return `ssh-ed25519 ${Buffer.concat([Buffer.from("\0\0\0\x0bssh-ed25519\0\0\0\x20"), raw]).toString("base64")} ada`;
}

/** Finds a button also in a closed menu. */
export const button = (within: Page | Locator, name: string) =>
  within.getByRole("button", { name, exact: true, includeHidden: true });

export async function expectOff(within: Page | Locator, name: string, reason: RegExp) {
  await expect(button(within, name)).toHaveAttribute("title", reason);
  await expect(button(within, name)).toBeDisabled();
}

/** Fills the open dialog and presses its button, after which it must show a message. */
export async function refused(page: Page, verb: string, fields: Record<string, string>, message: string | RegExp) {
  const dialog = page.getByRole("dialog");
  for (const [label, value] of Object.entries(fields)) await dialog.getByLabel(label, { exact: true }).fill(value);
  await press(dialog, verb);
  await expect(dialog.getByRole("alert")).toContainText(message);
}

/** Clicks something, and returns the file that the browser saves. */
export async function downloaded(page: Page, control: Locator) {
  const [download] = await Promise.all([page.waitForEvent("download"), control.click()]);
  return { name: download.suggestedFilename(), text: readFileSync(await download.path(), "utf8") };
}

export const tasks = (page: Page) => page.getByRole("list", { name: "Tasks" });
