import { expect, press, test } from "./fixtures";
import { copied } from "./steps";

const programs = ["kilonova", "openstack", "curl"];
const name = `-it's "$(touch planted)" \`x\` é`;
const userData = "#cloud-config\nruncmd: ['echo $HOME \\n é']\n";

test("each copied command creates what the button does", async ({ page, open, cloud }) => {
  await open("admin", "instances/new");
  await page.getByLabel("Name").fill(name);
  await page.getByText("Zone, groups").click();
  await page.getByLabel("Tags").fill("a b");
  await page.getByLabel("User data").fill(userData);
  for (const program of programs) await cloud.sh("admin", await copied(page, program));
  await page.getByRole("button", { name: /^Create/ }).click();
  await expect(page.getByRole("heading", { level: 1 })).toHaveText(name);

  const essence = async () =>
    (await cloud.api("admin", "GET", "/compute/v2.1/servers/detail")).servers.map((s) => [
      s.name,
      s.flavor.original_name,
      s.tags,
      Object.keys(s.addresses),
      Buffer.from(s["OS-EXT-SRV-ATTR:user_data"], "base64").toString(),
    ]);
  await expect.poll(essence).toEqual(Array(4).fill([name, "m1.tiny", ["a", "b"], ["private"], userData]));
  await cloud.sh("admin", "test ! -e planted");
});

test("each copied command acts on the chosen instances", async ({ page, open, cloud }) => {
  await cloud.runMany("demo", "web", 2);
  await open("demo", "instances");
  await page.getByLabel("Choose all").check();
  for (const program of programs) {
    await press(page, "Copy as");
    const script = await copied(page, program);
    await press(page, "Close");
    await cloud.sh("demo", script);
    await expect(page.getByRole("row", { name: /web-\d stopped/ })).toHaveCount(2);
    await press(page, "Start");
    await expect(page.getByRole("row", { name: /web-\d active/ })).toHaveCount(2);
  }
});
