import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { test as base, expect, type Locator, type Page } from "@playwright/test";
import { Cloud } from "./cloud";

export { expect };

interface Fixtures {
  /** The number of hosts, host-1 and so on, for test.use. */
  hosts: number;
  /** The agent's configuration file, for test.use. */
  settings: string;
  /** The number of regions, for test.use. */
  regions: number;
  cloud: Cloud;
  /** Logs in with the password kilonova, and opens a path below /ui/. */
  open: (user: string, path?: string) => Promise<void>;
}

/** Each test has its own cloud, and fails on an error in a script or a violation of the security policy. */
export const test = base.extend<Fixtures>({
  hosts: [3, { option: true }],
  settings: ["", { option: true }],
  regions: [1, { option: true }],
  cloud: async ({ hosts, settings, regions }, use) => {
    const cloud = new Cloud(hosts, settings, regions);
    try {
      await cloud.start();
      await use(cloud);
    } finally {
      await cloud.remove();
    }
  },
  open: async ({ cloud, page, context }, use) => {
    const errors: string[] = [];
    context.on("weberror", (error) => errors.push(error.error().stack ?? ""));
    context.on("console", (line) => /Content Security Policy|Trusted/.test(line.text()) && errors.push(line.text()));
    // Fake guests have no consoles.
    await context.routeWebSocket(/./, (socket) => socket.close());
    await use(async (user, path = "") => {
      const login = await context.request.post(`${cloud.url}/ui/session`, { data: { user, password: "kilonova" } });
      await expect(login).toBeOK();
      await page.goto(`${cloud.url}/ui/${path}`);
      await expect(page.getByRole("banner").getByRole("status")).toContainText("live");
    });
    expect(errors).toEqual([]);
  },
});

/** Presses the button with exactly this name. */
export const press = (within: Page | Locator, name: string) =>
  within.getByRole("button", { name, exact: true }).click();

/** Fills the open dialog by its labels, presses its button, and waits until it has closed. */
export async function answer(page: Page, verb: string, fields: Record<string, string> = {}) {
  const dialog = page.getByRole("dialog");
  for (const [label, value] of Object.entries(fields)) {
    const field = dialog.getByLabel(label, { exact: true });
    if (await field.evaluate((element) => element.tagName === "SELECT")) await field.selectOption(value);
    else await field.fill(value);
  }
  await press(dialog, verb);
  await expect(dialog).toBeHidden();
}

const axe = readFileSync(createRequire(import.meta.url).resolve("axe-core/axe.min.js"), "utf8");

/**
 * Checks the page as it is with axe, in both colours and at 360 px, where nothing may be wider than the window.
 * With SCREENSHOTS set to a directory, it saves the three views there.
 */
export async function audit(page: Page, name: string) {
  await expect(page.getByText("Loading…")).toHaveCount(0);
  await page.evaluate(axe); // the security policy would refuse a script element
  const wide = page.viewportSize() ?? { width: 1280, height: 800 };
  const views = { dark: wide, narrow: { width: 360, height: 740 }, light: wide };
  for (const [view, size] of Object.entries(views)) {
    await page.emulateMedia({ colorScheme: view === "dark" ? "dark" : "light" });
    await page.setViewportSize(size);
    const findings = await page.evaluate(`axe.run({ iframes: false }).then(({ violations }) => [
      ...violations.flatMap(({ id, nodes }) => nodes.map((node) => id + ": " + node.html + " " + node.failureSummary)),
      ...[...document.querySelectorAll("html, header, main, dialog")]
        .filter((e) => e.scrollWidth > e.clientWidth + 1).map((e) => e.tagName + " is too wide")])`);
    if (process.env.SCREENSHOTS) await page.screenshot({ path: `${process.env.SCREENSHOTS}/${name}-${view}.png` });
    expect(findings, `${name}, ${view}`).toEqual([]);
  }
}
