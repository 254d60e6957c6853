import { audit, expect, test } from "./fixtures";

test("twenty tabs share one stream, and poll only for usage", async ({ page, context, open, cloud }) => {
  await page.clock.install();
  await open("demo", "instances");
  // With a stream for each, the seventh tab would get no connection. A tab's own would be seen here.
  const streams: string[] = [];
  context.on("request", (request) => request.url().includes("/event/stream") && streams.push(request.url()));
  const tabs = [page];
  while (tabs.length < 20) {
    const tab = await context.newPage();
    await tab.goto(page.url());
    await expect(tab.getByText("No instances in demo yet.")).toBeVisible();
    tabs.push(tab);
  }
  const requests: string[] = [];
  page.on("request", (request) => request.url().includes("/v1/usage/") || requests.push(request.url()));
  await page.clock.fastForward("10:00");
  await cloud.run("demo", "web");
  for (const tab of tabs) await expect(tab.getByRole("row", { name: /web active/ })).toBeVisible();
  expect([...requests, ...streams]).toEqual([]);
});

for (const worker of [true, false]) {
  test(`the page says that the server is lost, and catches up (worker: ${worker})`, async ({
    page,
    context,
    open,
    cloud,
  }) => {
    if (!worker) await context.addInitScript("delete window.SharedWorker");
    await cloud.run("demo", "old");
    await open("demo", "instances");
    await expect(page.getByRole("row", { name: /old active/ })).toBeVisible();
    await cloud.stop("SIGKILL");
    await expect(page.getByRole("alert")).toContainText("No connection to the server since");
    if (worker) await audit(page, "lost");
    await cloud.start();
    await cloud.sh("demo", "kilonova instance rename old new");
    await expect(page.getByRole("row", { name: /new active/ })).toBeVisible();
    await expect(page.getByRole("alert")).toBeHidden();
  });
}

test("a list whose first read fails is read again", async ({ page, open, cloud }) => {
  await cloud.run("demo", "web");
  await page.route(/view=columns/, (route) => route.fulfill({ status: 503, body: "No leader" }), { times: 2 });
  await open("demo", "instances");
  await expect(page.getByRole("row", { name: /web active/ })).toBeVisible();
});

test("a login in a new tab ends the dialog of an ended session", async ({ page, context, open, cloud }) => {
  await open("demo", "instances");
  const [{ value: token }] = await context.cookies();
  const headers = { "X-Auth-Token": token, "X-Subject-Token": token };
  await expect(await context.request.delete(`${cloud.url}/identity/v3/auth/tokens`, { headers })).toBeOK();
  await expect(page.getByRole("dialog", { name: "Your session has ended" })).toBeVisible();
  const other = await context.newPage();
  await other.goto(await cloud.sh("demo", "kilonova ui"));
  for (const tab of [page, other]) {
    await expect(tab.getByRole("banner").getByRole("status")).toContainText("live");
    await expect(tab.getByRole("dialog")).toBeHidden();
  }
});

test("a page that is opened without a leader waits for one", async ({ page, open }) => {
  await open("demo", "instances");
  await page.route("**/api/session", (route) => route.fulfill({ status: 503 }));
  await page.reload();
  await expect(page.getByRole("alert")).toContainText("has no leader");
  await page.unrouteAll();
  await expect(page.getByText("No instances in demo yet.")).toBeVisible();
});

test("a form keeps its choice when the list changes", async ({ page, open, cloud }) => {
  await cloud.sh("demo", "kilonova network create -cidr 10.9.0.0/24 shop");
  await open("demo", "instances/new");
  await page.getByLabel("Network").selectOption("shop");
  await cloud.sh("demo", "kilonova network delete shop");
  await expect(page.getByLabel("Network").locator(":checked")).toHaveText("shop (gone)");
});
