import { createHash } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";
import type { Cloud } from "./cloud";
import { answer, audit, expect, press, test } from "./fixtures";
import { copied, expectOff, file, refused, row, tasks } from "./steps";

const allowed = `allowed_ports = [4780]\nallowed_networks = ["127.0.0.0/8"]`;
test.use({ settings: `server {\nimage {\nweb_download {\n${allowed}\n}\n}\n}\n` });

const sha512 = (data: Buffer) => createHash("sha512").update(data).digest("hex");

/** Makes disk.qcow2 and its packed forms, and returns a function that reads them. */
async function makeDisks(cloud: Cloud) {
  const pack = "for p in gzip xz bzip2 zstd; do $p -k disk.qcow2; done; tar czf disk.tar.gz disk.qcow2";
  await cloud.sh("demo", `qemu-img create -f qcow2 disk.qcow2 1G; ${pack}`);
  return (name: string) => readFileSync(join(cloud.dir, name));
}

const imageNamed = async (cloud: Cloud, name: string) =>
  (await cloud.api("demo", "GET", `/image/v2/images?name=${name}`)).images[0];

test("a distribution comes from a mirror as it does by the command line", async ({ page, open, cloud }) => {
  const read = await makeDisks(cloud);
  const disk = read("disk.qcow2");
  const files = {
    "/trixie/latest/debian-13-generic-amd64.qcow2": disk,
    "/trixie/latest/SHA512SUMS": `${"1".repeat(128)}  other.raw\n${sha512(disk)}  debian-13-generic-amd64.qcow2\n`,
    "/bookworm/latest/debian-12-generic-amd64.qcow2": disk,
    "/bookworm/latest/SHA512SUMS": `${"1".repeat(128)}  debian-12-generic-amd64.qcow2\n`,
    "/packed.qcow2.xz": read("disk.qcow2.xz"),
  };
  const mirror = createServer(({ url }, response) => response.writeHead(files[url] ? 200 : 404).end(files[url]));
  const Mirror = `http://${cloud.ip}:4780/`;
  await once(mirror.listen(4780, cloud.ip), "listening");
  try {
    await open("demo", "images");
    await press(page, "Add a distribution");
    await expect(page.getByLabel("Let all projects")).toHaveCount(0);
    await page.getByLabel("Distribution", { exact: true }).selectOption("debian-13");
    await audit(page, "images-distribution");
    await refused(page, "Add", { Name: "typed", Mirror: Mirror.replace("http", "ftp") }, "does not pass filtering");
    await page.getByLabel("Mirror").fill(Mirror);
    await cloud.sh("demo", await copied(page, "kilonova"));
    await answer(page, "Add", { Name: "" });
    await expect(row(page, /^debian-13 active qcow2/)).toBeVisible();
    const { id, name, created_at, updated_at, self, file: _, ...same } = await imageNamed(cloud, "typed");
    expect(await imageNamed(cloud, "debian-13")).toMatchObject({ ...same, os_admin_user: "debian" });

    for (const Distribution of ["debian-12", "rocky-9"]) {
      await press(page, "Add a distribution");
      await answer(page, "Add", { Distribution, Mirror });
    }
    await expect(row(page, /^debian-12 import failed.*it is damaged/)).toBeVisible();
    await expect(row(page, /^rocky-9 import failed.*checksums.*404/)).toBeVisible();
    await press(page, "Import from a URL");
    await answer(page, "Import", { URL: `${Mirror}packed.qcow2.xz`, Checksum: sha512(read("disk.qcow2.xz")) });
    await expect(row(page, /^packed active qcow2/)).toBeVisible();
    await audit(page, "images-distributions");
  } finally {
    mirror.close().closeAllConnections();
  }
  await cloud.addReader();
  await open("rita", "images");
  await expectOff(page, "Add a distribution", /add_image/);
});

test("compressed uploads are unpacked, and a truncated one leaves no image", async ({ page, open, cloud }) => {
  const read = await makeDisks(cloud);
  const upload = async (Name: string, data: Buffer) => {
    await press(page, "Upload an image");
    await page.getByLabel("File", { exact: true }).setInputFiles(file(Name, data));
    await expect(page.getByLabel("Format")).toHaveValue("packed");
    await answer(page, "Upload", { Name });
  };
  await open("demo", "images");
  for (const name of ["disk.qcow2.gz", "disk.qcow2.xz", "disk.qcow2.bz2", "disk.qcow2.zst", "disk.tar.gz"]) {
    await upload(name, read(name));
    await expect(row(page, new RegExp(`^${name} active qcow2`))).toBeVisible();
    expect((await imageNamed(cloud, name)).os_hash_value).toBe(sha512(read("disk.qcow2")));
  }
  await upload("cut.xz", read("disk.qcow2.xz").subarray(0, -8));
  await expect(tasks(page)).toContainText("cut.xz is truncated");
  expect(await imageNamed(cloud, "cut.xz")).toBeUndefined();
});
