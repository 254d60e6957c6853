// Steps that the tests of several pages take.
import { generateKeyPairSync } from "node:crypto";
import type { Locator, Page } from "@playwright/test";
import { press } from "./fixtures";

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

/** Returns the text of "Copy as" for a program. */
export async function copied(page: Page, program: string): Promise<string> {
  await press(page, program);
  return (await page.getByRole("figure", { name: "Command" }).locator("pre").textContent()) ?? "";
}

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
