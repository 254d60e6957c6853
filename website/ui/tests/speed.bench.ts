// `make bench-ui`: the time to the first rows and of a search, with 100,000 instances against 1,000.
import { expect, test } from "./fixtures";

test.use({ hosts: 100 });

const rounds = 7;
const batch = 1000;
const median = (times: number[]) => times.toSorted((a, b) => a - b)[times.length >> 1];

test("first rows and search", async ({ page, open, cloud }) => {
  await cloud.sh(
    "admin",
    `kilonova flavor create -memory 1 -disk 0 -id least least; kilonova quota set admin port=-1
     kilonova network create -cidr 10.128.0.0/14 wide`,
  );
  const [image] = (await cloud.api("admin", "GET", "/image/v2/images")).images;
  const [wide] = (await cloud.api("admin", "GET", "/network/v2.0/networks?name=wide")).networks;
  const total = async (state: string) =>
    (await cloud.api("admin", "GET", `/v1/instances?view=columns&limit=1&state=${state}`)).total;
  let made = 0;
  const measure = async (count: number) => {
    await page.goto("about:blank");
    for (; made < count; made += batch) {
      const server = { name: `group${made / batch}`, flavorRef: "least", imageRef: image.id, min_count: batch };
      await cloud.api("admin", "POST", "/compute/v2.1/servers", {
        server: { ...server, networks: [{ uuid: wide.id }] },
      });
    }
    await expect.poll(() => total("building"), { timeout: 600_000 }).toBe(0);
    expect(await total("active")).toBe(count);
    await open("admin", "keys");

    // The page takes the times itself, because the test's own waiting is too coarse.
    await page.addInitScript(() => {
      window.appears = (selector: string, text: string) =>
        new Promise((resolve) => {
          const check = () =>
            [...document.querySelectorAll(selector)].some((e) => e.textContent.startsWith(text)) &&
            resolve(performance.now());
          new MutationObserver(check).observe(document, { subtree: true, childList: true, characterData: true });
        });
      window.firstRows = window.appears("[role=gridcell] a", "group");
    });
    const times = { rows: [], all: [], search: [], filter: [] };
    const typed = (field: string, result: string, text: string) =>
      page.evaluate(
        async ([field, result, text]) => {
          const input = document.querySelector(field);
          const [began, shown] = [performance.now(), window.appears(result, text)];
          input.value = text;
          input.dispatchEvent(new Event("input", { bubbles: true }));
          return (await shown) - began;
        },
        [field, result, text],
      );
    for (let round = 0; round < rounds; round++) {
      await page.goto(`${cloud.url}/ui/instances`);
      times.rows.push(await page.evaluate("window.firstRows"));
      await page.waitForFunction((rows) => document.querySelector("[role=grid]").ariaRowCount === rows, `${count + 1}`);
      times.all.push(await page.evaluate("performance.now()"));
      times.filter.push(await typed("#filter", "[role=gridcell] a", `group0-${100 + round}`));
      await page.keyboard.press("Control+k");
      times.search.push(await typed("[role=combobox]", "[role=option]", `group0-${200 + round}`));
    }
    return Object.fromEntries(Object.entries(times).map(([name, all]) => [name, median(all)]));
  };
  const [few, many] = [await measure(1000), await measure(Number(process.env.INSTANCES ?? 100_000))];
  for (const name of Object.keys(few)) {
    console.log(
      `${name}: ${few[name].toFixed(0)} ms, ${many[name].toFixed(0)} ms, ratio ${(many[name] / few[name]).toFixed(1)}`,
    );
  }
});
