import { expect, test } from "./fixtures";

const pages = {
  v: "Overview",
  i: "Instances",
  m: "Images",
  n: "Networks",
  d: "Volumes",
  b: "Backups",
  e: "Kept disks",
  u: "Buckets",
  s: "Server groups",
  j: "Jobs",
  k: "Keys",
  p: "Project",
  f: "Flavors",
  h: "Hosts",
  o: "Operations",
  r: "Cluster",
  a: "Access",
};

/** The buttons that open a form, on the pages that have one. */
const forms = {
  m: "Upload an image",
  n: "Create a network",
  d: "Create a volume",
  u: "Create a bucket",
  s: "Create a server group",
  k: "Add a key",
  p: "Create a credential",
  a: "Create project",
};

// The list of instances is one stop, in which arrows move.
const controls = "main :is(a, button, input, select, summary, [role=listbox]):not([role=grid] *)";

test("keys lead to every page, to each of its controls, and through its form", async ({ page, open, cloud }) => {
  await cloud.run("admin", "web");
  await cloud.sh("admin", "kilonova volume create -size 1 data");
  await open("admin");
  const { keyboard } = page;
  for (const [key, title] of Object.entries(pages)) {
    await keyboard.type(`g${key}`);
    await expect(page.getByRole("heading", { level: 1 })).toContainText(title);
    await expect(page.locator(controls).first()).toBeVisible();
    await expect(page.getByText("Loading…")).toHaveCount(0);
    const unreached = page.locator(`${controls}:not([data-reached])`).filter({ visible: true });
    for (let left = 2 * (await unreached.count()) + 30; left > 0 && (await unreached.count()) > 0; left--) {
      await keyboard.press("Tab");
      const focused = await page.evaluate(() => {
        document.activeElement.dataset.reached = "";
        return document.activeElement.textContent;
      });
      if (focused !== forms[key]) continue;
      await keyboard.press("Enter");
      await expect(page.getByRole("dialog").locator(":focus")).toBeVisible();
      await keyboard.press("Escape");
      await expect(page.locator(":focus")).toHaveText(forms[key]);
    }
    await expect(unreached, title).toHaveText([]);
    await page.getByRole("main").focus(); // single keys do not count in a field
  }
});

test("an arrow enters the list, and Back closes a dialog", async ({ page, open, cloud }) => {
  await cloud.run("demo", "web");
  await open("demo", "keys");
  await page.keyboard.type("gi");
  await expect(page.getByRole("grid")).toBeVisible();
  await page.keyboard.press("ArrowDown");
  await page.keyboard.type("x?");
  await expect(page.getByText("1 chosen")).toBeVisible();
  await expect(page.getByRole("dialog")).toBeVisible();
  await page.goBack();
  await expect(page.getByRole("dialog")).toBeHidden();
});
