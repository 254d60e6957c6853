import { audit, expect, test } from "./fixtures";

test("twenty tabs share one stream, and none polls", async ({ page, context, open, cloud }) => {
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
  page.on("request", (request) => requests.push(request.url()));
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
