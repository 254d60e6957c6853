import { answer, audit, expect, press, test } from "./fixtures";
import { row, visit } from "./steps";

test.describe(() => {
  test.use({ hosts: 1, settings: "tls { auto = true }" });

  test("a machine joins with the token of the page", async ({ page, open, cloud }) => {
    await open("demo", "hosts/new");
    await expect(page.getByText("it is for administrators")).toBeVisible();
    await open("admin", "hosts");
    await press(page, "Add a host");
    await press(page, "Create a join token");
    await page.getByLabel("Hours").fill("0");
    await expect(page.locator("input:invalid")).toBeVisible();
    await page.getByLabel("Hours").fill("2");
    await press(page, "Create");
    const command = await page.getByRole("figure", { name: "Join command" }).locator("pre").innerText();
    await audit(page, "host-token");
    await press(page, "Close");
    await audit(page, "host-add");
    await cloud.joinHost(command.replace("sudo kilonova join ", ""));
    await page.getByRole("button", { name: /^Revoke/ }).click();
    await answer(page, "Revoke");
    await expect(page.getByText("No token is valid.")).toBeVisible();
    await visit(page, "Hosts");
    await expect(page.getByRole("option", { name: /^joined/ })).toBeVisible();
  });
});

test.describe(() => {
  test.use({ settings: `server { lease_ttl = "6s" }` });

  test("a member sees that the host of an instance is down, but not which", async ({ page, open, cloud }) => {
    const cutPower = await cloud.addHost();
    await cloud.run("demo", "db", "-zone az2 -network none");
    await cloud.run("demo", "web", "-zone nova");
    await cloud.run("admin", "foreign", "-zone az2 -network none");
    const group = {
      name: "app",
      flavor: "m1.tiny",
      image: "kilonova-guest",
      constraints: [{ attribute: "zone", values: ["az2"] }],
    };
    await cloud.api("demo", "PUT", "/v1/jobs/shop", { groups: [group] });
    await open("demo", "instances");
    await expect(row(page, /active/)).toHaveCount(3);

    const { id } = await cloud.api("admin", "GET", "/v1/hosts/sim-1");
    for (const forced_down of [true, false]) {
      await cloud.api("admin", "PUT", `/compute/v2.1/os-services/${id}`, { forced_down });
      await expect(row(page, forced_down ? /db unknown: host down/ : /db active/)).toBeVisible();
    }
    await cutPower();
    await expect(row(page, /db unknown: host down/)).toBeVisible();
    await audit(page, "instances-host-down");
    await page.getByLabel("Filter").fill("state:active");
    await expect(page.getByRole("grid").getByRole("link")).toHaveText(["web"]);
    await page.getByLabel("Filter").fill("state:unknown");
    await page.getByRole("link", { name: "db", exact: true }).click();
    await expect(page.getByRole("main").getByRole("status").first()).toContainText("unknown: host down");
    await expect(page.locator("body")).not.toContainText("sim-1");
    await audit(page, "instance-host-down");
    await open("demo", "jobs/shop");
    await expect(row(page, /shop-app-0 lost/)).toBeVisible();
    await expect(page.locator("body")).not.toContainText("sim-1");

    const print = (command: string) => cloud.sh("demo", `kilonova instance ${command}`);
    expect(await print("list")).toMatch(/web +ACTIVE.*\n.*db +UNKNOWN \(host down\) +UNKNOWN/);
    expect(await print("list -stale")).toMatch(/db +unknown \(host down\)/);
    const status = await print("status db");
    expect(status).toContain("UNKNOWN (host down)");
    expect(status).not.toContain("sim-1");
    expect(JSON.parse(await print("status -json db"))).toMatchObject({ status: "ACTIVE", host_down: true });
    const down = await cloud.api("demo", "GET", "/v1/instances?host_down=true");
    expect(down.instances.map(({ name }) => name)).toEqual(["shop-app-0", "db"]);
  });
});
