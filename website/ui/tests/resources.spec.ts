import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";
import type { Page } from "@playwright/test";
import { answer, audit, expect, press, test } from "./fixtures";
import { choose, copied, file, publicKey, row, tab, visit } from "./steps";

/** Limits uploads to bytes a second; -1 is no limit. */
async function throttle(page: Page) {
  const devtools = await page.context().newCDPSession(page);
  await devtools.send("Network.enable");
  return (uploadThroughput: number) =>
    devtools.send("Network.emulateNetworkConditions", {
      offline: false,
      latency: 0,
      downloadThroughput: -1,
      uploadThroughput,
    });
}

async function upload(page: Page, name: string, content: string | Buffer) {
  await press(page, "Upload an image");
  await page.getByLabel("File", { exact: true }).setInputFiles(file(name, content));
  await expect(page.getByRole("dialog").getByLabel("Name")).toHaveValue(name.split(".")[0] ?? "");
}

const disk = Buffer.alloc(4 * 2 ** 20, 7);

test("a user builds a reachable instance from nothing, and removes it all", async ({ page, open }) => {
  test.slow();
  await open("demo", "keys");
  await audit(page, "keys-empty");
  await press(page, "Add a key");
  await page.getByLabel("Or choose a file").setInputFiles(file("id.pub", `${publicKey()}\n`));
  await expect(page.getByLabel("Public key")).toHaveValue(/^ssh-ed25519/);
  await answer(page, "Add", { Name: "laptop" });
  await expect(row(page, /laptop ssh/)).toBeVisible();
  await audit(page, "keys");

  await visit(page, "Images");
  const limit = await throttle(page);
  await upload(page, "mine.img", disk);
  await audit(page, "images-upload");
  await limit(100_000);
  await answer(page, "Upload");
  await expect(page.getByRole("progressbar", { name: "Upload of mine" })).toHaveAttribute(
    "aria-valuenow",
    /^[1-9]\d?$/,
  );
  await audit(page, "images");
  await limit(-1);
  await expect(row(page, /mine active raw 4 MiB/)).toBeVisible();

  await visit(page, "Networks");
  await press(page, "Create a network");
  await audit(page, "networks-create");
  await answer(page, "Create", { Name: "shop" });
  await expect(row(page, /shop active 10\.1\.0\.0\/24 private router/)).toBeVisible();
  await audit(page, "networks");

  await tab(page, "Security groups");
  await press(page, "Create a security group");
  await answer(page, "Create", { Name: "web" });
  const web = page.getByRole("region", { name: "web" });
  await press(web, "Add a rule");
  await audit(page, "groups-rule");
  await answer(page, "Add", { Ports: "8000-8099", Addresses: "192.0.2.0/24" });
  await expect(row(web, /in tcp 8000-8099 from 192\.0\.2\.0\/24/)).toBeVisible();
  await audit(page, "groups");

  await visit(page, "Instances");
  await page.keyboard.press("c");
  await page.getByLabel("Name").fill("shop-1");
  await page.getByLabel("Image").selectOption("mine");
  await page.getByLabel("Network").selectOption("shop");
  await page.getByText("Zone, groups").click();
  await page.getByLabel("Security group").selectOption("web");
  await page.keyboard.press("Control+Enter");
  await expect(page.getByRole("main").getByRole("status").first()).toContainText("active");
  await tab(page, "Overview");
  await expect(page.getByRole("region", { name: "Details" })).toContainText(/mine.*10\.1\.0\..*laptop/);

  await visit(page, "Volumes");
  await audit(page, "volumes-empty");
  await press(page, "Create a volume");
  await answer(page, "Create", { Name: "data", Content: "Image mine" });
  await expect(row(page, /data available 1 GiB/)).toBeVisible();
  await choose(page, "data", "Attach…");
  await answer(page, "Attach");
  await expect(row(page, /data in-use 1 GiB shop-1 \/dev\/vdb/)).toBeVisible();
  await audit(page, "volumes");

  await visit(page, "Networks");
  await press(page, "Delete shop");
  await press(page.getByRole("dialog"), "Delete");
  await expect(page.getByRole("alert")).toContainText("in use by 1 port");
  await press(page, "Cancel");
  await tab(page, "Floating IPs");
  await audit(page, "floating-empty");
  await press(page, "Allocate a floating IP");
  await answer(page, "Allocate");
  await press(page, "Attach to an instance");
  await answer(page, "Attach");
  await expect(row(page, /172\.24\.4\.\d+ .*shop-1 10\.1\.0\./)).toBeVisible();
  await audit(page, "floating");
  await tab(page, "Routers");
  await choose(page, "router", "Delete…");
  await press(page.getByRole("dialog"), "Delete");
  await expect(page.getByRole("alert")).toContainText("needs the router");
  await press(page, "Cancel");
  await expect(row(page, /^router /)).toContainText("private");

  await visit(page, "Project");
  await expect(page.getByRole("region", { name: "Compute" })).toContainText("Instances1 of 10");
  await expect(page.getByRole("region", { name: "Network" })).toContainText("Floating IPs1 of 50");
  await expect(page.getByRole("region", { name: "Volumes" })).toContainText("Space1 GiB of 1,000 GiB");
  await audit(page, "project");

  await visit(page, "Volumes");
  await choose(page, "data", "Detach from shop-1…");
  await answer(page, "Detach");
  await expect(row(page, /data available/)).toBeVisible();
  await choose(page, "data", "Delete…");
  await answer(page, "Delete");
  await expect(page.getByText("No volumes yet.")).toBeVisible();

  await visit(page, "Networks");
  await tab(page, "Floating IPs");
  await page.getByRole("button", { name: /^Actions for 172/ }).click();
  await press(page, "Release…");
  await answer(page, "Release");
  await expect(page.getByText("No floating IPs yet.")).toBeVisible();

  await visit(page, "Instances");
  await page.getByRole("link", { name: "shop-1" }).click();
  await press(page, "More");
  await press(page, "Delete");
  await answer(page, "Delete");
  await expect(page.getByText("No instances in demo yet.")).toBeVisible();

  await visit(page, "Networks");
  await press(page, "Delete shop");
  await answer(page, "Delete");
  await expect(row(page, /shop/)).toBeHidden();
  await tab(page, "Security groups");
  await web.getByRole("button", { name: /^Remove tcp 8000-8099/ }).click();
  await answer(page, "Remove");
  await expect(row(web, /8000/)).toBeHidden();
  await press(page, "Delete web");
  await answer(page, "Delete");
  await expect(web).toBeHidden();

  await visit(page, "Images");
  await choose(page, "mine", "Delete…");
  await answer(page, "Delete");
  await expect(row(page, /mine/)).toBeHidden();
  await visit(page, "Keys");
  await press(page, "Delete laptop");
  await answer(page, "Delete");
  await expect(page.getByText("You have no keys yet.")).toBeVisible();
});

test("a private key never leaves the browser", async ({ page, open }) => {
  await open("demo", "keys");
  const sent: string[] = [];
  page.on("request", (request) => request.method() === "GET" || sent.push(request.url()));
  await press(page, "Add a key");
  await page.getByLabel("Name").fill("laptop");
  await page.getByLabel("Public key").fill("-----BEGIN OPENSSH PRIVATE KEY-----\nAAAA\n");
  await press(page, "Add");
  await expect(page.getByRole("alert")).toContainText("This is a private key");
  await expect(page.getByRole("figure")).toHaveCount(0);
  await audit(page, "keys-private");
  expect(sent).toEqual([]);
});

test("an upload that is refused or cancelled leaves no image", async ({ page, open, cloud }) => {
  await open("demo", "images");
  const names = async () => (await cloud.api("demo", "GET", "/image/v2/images")).images.map(({ name }) => name);
  const tasks = page.getByRole("list", { name: "Tasks" });
  await upload(page, "broken.img", Buffer.from("QFI\xfb and no more", "latin1"));
  await expect(page.getByLabel("Format")).toHaveValue("qcow2");
  await answer(page, "Upload");
  await expect(tasks).toContainText(/broken: upload failed\. The image data is truncated[^<]*$/);
  await audit(page, "images-failed");
  expect(await names()).toEqual(["kilonova-guest"]);

  await press(page, "Upload an image");
  const chooser = page.getByLabel("File", { exact: true });
  await chooser.setInputFiles(file("disk.raw", "PK\x03\x04"));
  await expect.poll(() => chooser.evaluate((input) => input.validationMessage)).toContain("do not unpack zip");
  await press(page, "Cancel");

  await upload(page, "slow.raw", disk);
  await (await throttle(page))(100_000);
  await answer(page, "Upload");
  await visit(page, "Keys");
  await expect(tasks).toContainText("slow: uploading");
  await expect(page.getByRole("button", { name: "Log out", includeHidden: true })).toBeDisabled();
  await visit(page, "Images");
  await press(page, "Cancel the upload of slow");
  await expect(tasks).toContainText("slow: upload cancelled");
  expect(await names()).toEqual(["kilonova-guest"]);

  await upload(page, "left.raw", disk);
  await answer(page, "Upload");
  await expect(row(page, /left uploading/)).toBeVisible();
  page.on("dialog", (dialog) => dialog.accept());
  await page.reload();
  await expect.poll(names).toEqual(["kilonova-guest"]);
});

test.describe(() => {
  const allowed = `allowed_ports = [4780]\nallowed_networks = ["127.0.0.0/8"]`;
  test.use({ settings: `server {\nimage {\nweb_download {\n${allowed}\n}\n}\n}\n` });

  test("an import succeeds, or says why not", async ({ page, open, cloud }) => {
    const mirror = createServer(({ url }, response) => response.writeHead(url === "/good.raw" ? 200 : 404).end(disk));
    await once(mirror.listen(4780, cloud.ip), "listening");
    try {
      await open("demo", "images");
      for (const name of ["good", "missing"]) {
        await press(page, "Import from a URL");
        await answer(page, "Import", { URL: `http://${cloud.ip}:4780/${name}.raw` });
      }
      await expect(row(page, /good active raw 4 MiB private/)).toBeVisible();
      await expect(row(page, /missing import failed.*404/)).toBeVisible();
      await choose(page, "good", "Visibility…");
      await expect(page.getByRole("option", { name: /^Public/ })).toHaveCount(0);
      await answer(page, "Save", { Visibility: "community" });
      await expect(row(page, /good active raw 4 MiB community/)).toBeVisible();
      await audit(page, "images-import");
    } finally {
      mirror.close().closeAllConnections();
    }
  });
});

test("routers are made, connected and deleted, and a refused network leaves nothing", async ({ page, open, cloud }) => {
  await open("demo", "networks");
  await press(page, "Create a network");
  await page.getByLabel("Name").fill("lab");
  await page.getByLabel("Addresses").fill("10.0.5.0/24");
  await press(page, "Create");
  await expect(page.getByRole("alert")).toContainText(/overlap/i);
  await audit(page, "networks-refused");
  await answer(page, "Create", { Router: "new" });
  await expect(row(page, /^lab /)).toHaveText([/lab-router/]);

  await tab(page, "Routers");
  await expect(row(page, /lab-router active public 172\S+ lab/)).toBeVisible();
  await audit(page, "routers");
  await choose(page, "lab-router", "Delete…");
  await answer(page, "Delete");
  await press(page, "Create a router");
  await answer(page, "Create", { Name: "edge", Gateway: "None" });
  for (const Network of ["lab", "public"]) {
    await choose(page, "edge", "Connect a network…");
    await answer(page, "Connect", { Network });
    await expect(row(page, /^edge/)).toContainText(Network);
  }
  for (const Network of ["lab", "public"]) {
    await choose(page, "edge", "Disconnect a network…");
    await answer(page, "Disconnect", { Network });
    await expect(row(page, /^edge/)).not.toContainText(Network);
  }
  await cloud.sh("demo", "kilonova router connect edge lab");
  await expect(row(page, /edge active lab/)).toBeVisible();
});

test("a router with routes is deleted whole, and is never disconnected in part", async ({ page, open, cloud }) => {
  await cloud.sh("demo", "kilonova network create -cidr 10.1.0.0/24 -cidr fd00:1::/64 -router edge lab");
  await cloud.sh("demo", "kilonova network create -cidr 10.2.0.0/24 -router edge shop");
  const router = `/network/v2.0/routers/${await cloud.sh("demo", "kilonova router status -t '{{.id}}' edge")}`;
  const routes = [
    { destination: "fd00:9::/64", nexthop: "fd00:1::9" },
    { destination: "10.9.0.0/24", nexthop: "10.2.0.9" },
  ];
  await cloud.api("demo", "PUT", router, { router: { routes } });
  await open("demo", "networks/routers");
  await choose(page, "edge", "Disconnect a network…");
  await page.getByRole("dialog").getByLabel("Network").selectOption("lab");
  await press(page.getByRole("dialog"), "Disconnect");
  await expect(page.getByRole("alert")).toContainText("The route to fd00:9::/64 needs the connection");
  await press(page, "Cancel");
  await choose(page, "edge", "Remove a route…");
  await answer(page, "Remove", { Route: "fd00:9::/64 via fd00:1::9" });
  await expect(row(page, /^edge/)).not.toContainText("fd00:9");
  await expect(row(page, /^edge/)).toContainText("10.9.0.0/24 via 10.2.0.9");
  await choose(page, "edge", "Delete…");
  await answer(page, "Delete");
  await expect(row(page, /^edge/)).toBeHidden();
});

test("volumes grow, and are copied through snapshots", async ({ page, open, cloud }) => {
  await open("demo", "volumes");
  await cloud.run("demo", "db");
  await cloud.sh("demo", "kilonova volume create -size 2 data; kilonova volume attach data db");
  await expect(row(page, /data in-use 2 GiB db/)).toBeVisible();
  await choose(page, "data", "Extend…");
  await answer(page, "Extend", { "Size in GiB": "3" });
  await expect(row(page, /data in-use 3 GiB/)).toBeVisible();
  await choose(page, "data", "Take a snapshot…");
  await answer(page, "Take", { Name: "monday" });
  await tab(page, "Snapshots");
  await expect(row(page, /monday available data 3 GiB/)).toBeVisible();
  await audit(page, "snapshots");
  await choose(page, "monday", "Create a volume from it…");
  await expect(page.getByRole("dialog")).toBeVisible();
  await audit(page, "volumes-create");
  await answer(page, "Create", { Name: "copy" });
  await tab(page, "Volumes");
  await expect(row(page, /copy available 3 GiB/)).toBeVisible();
  await tab(page, "Snapshots");
  await choose(page, "monday", "Delete…");
  await answer(page, "Delete");
  await expect(page.getByText("No snapshots yet.")).toBeVisible();

  await tab(page, "Volumes");
  await cloud.sh("admin", "kilonova quota set demo gigabytes=-1");
  await press(page, "Create a volume");
  await answer(page, "Create", { Name: "huge", "Size in GiB": "900000000" });
  await expect(row(page, /huge error \w+ \w+ \w+ \w+/)).toBeVisible();
  await audit(page, "volumes-failed");
  await choose(page, "huge", "Details");
  await expect(page.getByRole("dialog")).toContainText("req-");
  await audit(page, "volumes-details");
});

test("a credential's clouds.yaml works until it is deleted", async ({ page, open, cloud }) => {
  await open("demo", "project");
  await press(page, "Create a credential");
  await page.getByLabel("Name").fill("ci");
  await page.getByLabel("Last day").fill("2099-01-01");
  await press(page, "Create");
  const saving = page.waitForEvent("download");
  await press(page, "Download");
  await (await saving).saveAs(join(cloud.dir, "mine.yaml"));
  await audit(page, "project-secret");
  await press(page, "Close");
  await expect(row(page, /^ci .*2099/)).toBeVisible();
  const secret = /secret: "(.+)"/.exec(readFileSync(join(cloud.dir, "mine.yaml"), "utf8"))?.[1];
  expect(await page.content()).not.toContain(secret);
  await audit(page, "project-credentials");

  const use = () => cloud.sh("demo", "OS_CLIENT_CONFIG_FILE=mine.yaml OS_CLOUD=kilonova kilonova network list");
  expect(await use()).toContain("private");
  await press(page, "Delete ci");
  await answer(page, "Delete");
  await expect(use()).rejects.toThrow();
});

for (const program of ["kilonova", "openstack"]) {
  test(`the forms' ${program} commands do what their buttons do`, async ({ page, open, cloud }) => {
    test.slow();
    const name = `-it's $x`;
    /** Fills the open form, and runs its command in place of its button. */
    const run = async (fields: Record<string, string> = {}) => {
      const dialog = page.getByRole("dialog");
      for (const [label, value] of Object.entries(fields)) await dialog.getByLabel(label, { exact: true }).fill(value);
      await cloud.sh("demo", await copied(page, program));
      await press(dialog, "Cancel");
    };
    await open("demo", "keys");
    await press(page, "Add a key");
    await run({ Name: "-my key", "Public key": publicKey() });
    expect(await cloud.sh("demo", "kilonova keypair list")).toContain("-my key");

    await visit(page, "Images");
    writeFileSync(join(cloud.dir, "my disk.img"), disk);
    await upload(page, "my disk.img", disk);
    await run({ Name: name });
    await expect(row(page, /-it's \$x active raw 4 MiB private/)).toBeVisible();

    await visit(page, "Networks");
    await press(page, "Create a network");
    await page.getByRole("dialog").getByLabel("Router").selectOption("new");
    await run({ Name: name });
    await expect(row(page, /-it's \$x active 10\.1\.0\.0\/24 private -it's \$x-router/)).toBeVisible();
    await press(page, `Delete ${name}`);
    await run();
    await expect(row(page, /^-it's/)).toBeHidden();

    await tab(page, "Security groups");
    await press(page, "Add a rule");
    await page.getByLabel("Direction").selectOption("out");
    await run({ Ports: "80-81", Addresses: "fd00::/8" });
    await expect(row(page, /out tcp 80-81 to fd00::\/8 IPv6/)).toBeVisible();

    await visit(page, "Volumes");
    await press(page, "Create a volume");
    await page.getByLabel("Content").selectOption(`Image ${name}`);
    await run({ Name: name, "Size in GiB": "2" });
    await expect(row(page, /-it's \$x available 2 GiB/)).toBeVisible();
    await choose(page, name, "Take a snapshot…");
    await run();
    await expect(row(page, /-it's \$x available 2 GiB 1 /)).toBeVisible();
  });
}
