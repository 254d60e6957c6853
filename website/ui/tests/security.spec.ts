import { once } from "node:events";
import { createServer } from "node:http";
import { audit, expect, press, test } from "./fixtures";

test("a login by form and by link, and its end", async ({ page, context, cloud }) => {
  await page.goto(`${cloud.url}/ui`);
  const logIn = async (password: string) => {
    await page.getByLabel("Password").fill(password);
    await page.keyboard.press("Enter");
  };
  await page.getByLabel("User").fill("demo");
  await logIn("wrong");
  await expect(page.getByRole("alert")).toContainText("is wrong");
  await audit(page, "login");
  await logIn("kilonova");
  await expect(page.getByRole("heading", { name: "Overview" })).toBeVisible();

  await page.keyboard.press("c");
  await page.getByLabel("Name").fill("typed");
  await expect(page.getByText("1 of 1 fit")).toBeVisible();
  await context.request.delete(`${cloud.url}/ui/api/session`);
  await page.getByLabel("Count").fill("2");
  await expect(page.getByRole("dialog", { name: "Your session has ended" })).toBeVisible();
  await logIn("kilonova");
  await expect(page.getByRole("dialog")).toBeHidden();
  await expect(page.getByLabel("Name")).toHaveValue("typed");

  await page.getByRole("button", { name: "demo" }).last().click();
  await press(page, "Log out");
  await expect(page.getByRole("button", { name: "Log in" })).toBeVisible();

  const link = (await cloud.sh("admin", "kilonova ui")).match(/http\S+/)[0];
  for (const works of [true, false]) {
    await context.clearCookies();
    await page.goto("about:blank");
    await page.goto(link);
    await expect(
      works ? page.getByRole("link", { name: "Hosts", exact: true }) : page.getByRole("alert"),
    ).toBeVisible();
    expect(page.url()).not.toContain("code");
  }
});

test("the token reaches no script", async ({ page, context, open }) => {
  await open("demo", "instances");
  const [{ value: token, httpOnly }] = await context.cookies();
  expect(httpOnly).toBe(true);
  const seen = await page.evaluate(async () => {
    const texts = [document.cookie, JSON.stringify([localStorage, sessionStorage]), document.documentElement.outerHTML];
    const login = JSON.stringify({ user: "demo", password: "kilonova" });
    const user = { name: "demo", domain: { id: "default" }, password: "kilonova" };
    const identity = { methods: ["password"], password: { user } };
    const headers = { "Content-Type": "application/json" };
    for (const [path, init] of [
      ["api/session"],
      ["api/identity/v3/auth/tokens", { method: "POST", headers, body: JSON.stringify({ auth: { identity } }) }],
      ["session", { method: "POST", headers, body: login }],
    ]) {
      const response = await fetch(`/ui/${path}`, init);
      texts.push(JSON.stringify([...response.headers]), await response.text());
    }
    return texts.join();
  });
  expect(seen).toContain("issued_at");
  expect(seen).not.toContain("x-subject-token");
  expect(seen).not.toContain(token);
  expect(seen).not.toContain((await context.cookies())[0].value);
});

// Only to a secure or loopback address does a browser say who sends a request.
for (const named of [false, true]) {
  test(`a page on another port gets nothing (by name: ${named})`, async ({ cloud, playwright, launchOptions }) => {
    const id = await cloud.run("demo", "web");
    const host = named ? "cloud.test" : cloud.ip;
    const args = [...launchOptions.args, `--host-resolver-rules=MAP cloud.test ${cloud.ip}`];
    const browser = await playwright.chromium.launch({ ...launchOptions, args });
    const foreign = createServer((_, response) => response.setHeader("Content-Type", "text/html").end("<p>other"));
    try {
      await once(foreign.listen(0, cloud.ip), "listening");
      const page = await browser.newPage();
      await page.goto((await cloud.sh("demo", "kilonova ui")).replace(cloud.ip, host));
      await expect(page.getByRole("banner").getByRole("status")).toContainText("live");
      await page.goto(`http://${host}:${foreign.address().port}/`);
      const devtools = await page.context().newCDPSession(page);
      const statuses: number[] = [];
      devtools.on("Network.responseReceivedExtraInfo", ({ statusCode }) => statuses.push(statusCode));
      await devtools.send("Network.enable");
      const root = `http://${host}:4746/ui/api`;
      const stop = { method: "POST", body: '{"os-stop":null}' };
      for (const [path, init] of Object.entries({
        "/v1/instances": {},
        [`/compute/v2.1/servers/${id}/action`]: stop,
      })) {
        const request = { ...init, mode: "no-cors", credentials: "include" };
        await page.evaluate(([url, request]) => fetch(url, request).catch(() => {}), [root + path, request]);
      }
      await expect.poll(() => statuses.filter((status) => status !== 200)).toEqual([403, 403]);
      expect((await cloud.api("demo", "GET", "/v1/operations")).operations.map(({ kind }) => kind)).toEqual(["create"]);
    } finally {
      await browser.close();
      foreign.close().closeAllConnections();
    }
  });
}

test("a user without a project is told so", async ({ page, cloud }) => {
  await cloud.sh("admin", "echo kilonova | kilonova user create -password-stdin ada");
  await page.request.post(`${cloud.url}/ui/session`, { data: { user: "ada", password: "kilonova" } });
  await page.goto(`${cloud.url}/ui/`);
  await expect(page.getByText("You have no project yet.")).toBeVisible();
  await audit(page, "no-project");
  await expect(page.getByRole("alert")).toHaveCount(0);
});

test("a reader sees no other project, and is told which rule forbids a button", async ({ page, open, cloud }) => {
  await cloud.sh("admin", "echo kilonova | kilonova user create -password-stdin -project demo -role reader rita");
  const foreign = await cloud.run("admin", "secret-before");
  await open("rita", "instances?projects=all");
  await cloud.run("admin", "secret-after");
  await cloud.run("demo", "web");
  await expect(page.getByRole("grid").getByRole("link")).toHaveText(["web"]);
  await page.getByRole("button", { name: "Create" }).press("Enter");
  await expect(page.getByRole("list", { name: "Tasks" })).toContainText("os_compute_api:servers:create");
  await page.keyboard.press("Control+k");
  await page.keyboard.type("secret");
  await expect(page.getByText("Nothing found.")).toBeVisible();
  await page.goto(`${cloud.url}/ui/instances/${foreign}`);
  await expect(page.getByText("This project has no such instance.")).toBeVisible();
  await page.goto(`${cloud.url}/ui/hosts`);
  await expect(page.getByRole("heading", { name: "Not found" })).toBeVisible();
});

const markup = "<script>planted=1<img src=x onerror=planted=1>";

test.describe(() => {
  test.use({
    settings: `plugin "fake" {
      config { failures = [{ method = "rebuild", kind = "invalid", message = "${markup}" }] }
    }`,
  });

  test("markup in a name, tag, fault or console log stays text", async ({ page, open, cloud }) => {
    const id = await cloud.run("admin", markup, `-tag '${markup}'`);
    // A fake guest prints no markup. consoles.guest.ts has a real one do it.
    await page.route("**/action", (route) => route.fulfill({ json: { output: markup } }));
    await open("admin", `instances/${id}/log`);
    await expect(page.getByRole("region", { name: "Console log" })).toContainText(markup);
    await cloud.sh("admin", `! kilonova instance rebuild ${id}`);
    await expect(page.getByRole("region", { name: "Why it failed" })).toContainText(markup);
    await page.getByRole("link", { name: "Overview" }).last().click();
    await expect(page.getByRole("heading", { level: 1 })).toHaveText(markup);
    await expect(page.getByRole("definition").filter({ hasText: markup })).toBeVisible();
    await page.getByRole("link", { name: "Instances" }).click();
    await expect(page.getByRole("gridcell", { name: markup, exact: true })).toBeVisible();
    expect(await page.evaluate("[window.planted, document.querySelectorAll('main img, main script').length]")).toEqual([
      undefined,
      0,
    ]);
  });
});

test("a link works in a tab that shows the login, and an odd address names nothing", async ({ page, cloud }) => {
  await page.goto(`${cloud.url}/ui/`);
  await expect(page.getByLabel("Password")).toBeVisible();
  await page.goto(await cloud.sh("demo", "kilonova ui"));
  await expect(page.getByText("No instances in demo yet.")).toBeVisible();
  await page.goto(`${cloud.url}/ui/instances/%ff`);
  await expect(page.getByText("This project has no such instance.")).toBeVisible();
});
