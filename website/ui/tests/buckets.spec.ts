import { answer, audit, expect, press, test } from "./fixtures";
import { downloaded, expectOff, file, refused, row, tasks, visit } from "./steps";

test("files go into a bucket and come back, and a reader only reads", async ({ page, open, cloud }) => {
  const odd = file("ä #1+%20&.html", "<script>alert(1)</script>");
  const upload = async (files: (typeof odd)[], fields = {}) => {
    await page.getByLabel("Files", { exact: true }).setInputFiles(files);
    await answer(page, "Upload", fields);
  };
  const link = (name: string) => page.getByRole("link", { name, exact: true });
  await cloud.api("admin", "PUT", "/v1/buckets/taken");
  const put = "echo hi >note; kilonova api PUT '/v1/buckets/taken/object?key=note' -body note";
  await cloud.sh("admin", put);
  await expect(cloud.sh("admin", `${put} -header If-Match:other`)).rejects.toThrow("400");
  await open("demo", "buckets/taken");
  await expect(page.getByRole("alert")).toContainText("s3:read");
  await visit(page, "Buckets");
  await press(page, "Create a bucket");
  await refused(page, "Create", { Name: "My Reports" }, /name/);
  await refused(page, "Create", { Name: "taken" }, /another|not available/i);
  await answer(page, "Create", { Name: "reports" });
  await expect(link("reports")).toBeVisible();
  await audit(page, "buckets");

  await link("reports").click();
  await press(page, "Upload files");
  await audit(page, "bucket-upload");
  await upload([odd, file("empty", "")], { Folder: "2030/.." });
  await link("2030/").click();
  await link("../").click();
  await expect(row(page, /^empty 0 B/)).toBeVisible();
  expect(await downloaded(page, link(odd.name))).toMatchObject({ text: `${odd.buffer}` });
  const response = await page.request.get(cloud.url + (await link(odd.name).getAttribute("href")));
  expect(response.headers()).toMatchObject({
    "content-type": "application/octet-stream",
    "x-content-type-options": "nosniff",
  });
  await audit(page, "bucket");

  const large = file("empty", Buffer.alloc(8 << 20));
  await press(page, "Upload files");
  await upload([large]);
  await expect(tasks(page)).toContainText("An object has this name already.");
  await press(page, "Upload files");
  await page.getByLabel("Replace objects").check();
  await upload([large]);
  await expect(row(page, /^empty 8 MiB/)).toBeVisible();
  const folder = page.url().split("/ui/")[1];
  await visit(page, "Buckets");
  await press(page, "Delete reports");
  await expect(tasks(page)).toContainText("Delete the objects of reports first.");

  await cloud.addReader();
  await open("rita", folder);
  await expectOff(page, "Upload files", /s3:write/);
  await expectOff(page, "Delete empty", /s3:write/);
  await open("demo", folder);
  for (const name of [odd.name, "empty"]) {
    await press(page, `Delete ${name}`);
    await answer(page, "Delete");
  }
  await visit(page, "Buckets");
  await press(page, "Delete reports");
  await answer(page, "Delete");
  await expect(page.getByText("No buckets yet.")).toBeVisible();
});

test("a deleted object returns from its versions", async ({ page, open, cloud }) => {
  await cloud.api("demo", "PUT", "/v1/buckets/kept");
  await cloud.sh(
    "demo",
    `echo old >note; kilonova api PUT '/v1/buckets/kept/object?key=note' -body note
    eval "$(kilonova aws credentials -env)"
    curl -fsS --aws-sigv4 aws:amz:us-east-1:s3 -u "$AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY" -X PUT \
      -H 'x-amz-content-sha256: UNSIGNED-PAYLOAD' -d '<V><Status>Enabled</Status></V>' '${cloud.url}/kept?versioning='`,
  );
  const note = page.getByRole("link", { name: "note", exact: true });
  await open("demo", "buckets/kept");
  await press(page, "Delete note");
  await expect(page.getByText("Its versions stay")).toBeVisible();
  await answer(page, "Delete");
  await expect(page.getByText("No objects here.")).toBeVisible();
  await press(page, "Show versions");
  expect(await downloaded(page, note)).toMatchObject({ text: "old\n" });
  await audit(page, "bucket-versions");
  const marker = row(page, /delete marker/);
  await marker.getByRole("button").click();
  await answer(page, "Delete");
  await press(page, "Hide versions");
  await expect(row(page, /^note 4 B/)).toBeVisible();
});

test("a long folder has pages, and the filter searches all of them", async ({ page, open, cloud }) => {
  await cloud.api("demo", "PUT", "/v1/buckets/logs");
  await open("demo", "buckets/logs");
  for (let n = 100; n <= 201; n++) await page.request.put(`${cloud.url}/ui/api/v1/buckets/logs/object?key=day-${n}`);
  await page.reload();
  await press(page, "Next page");
  await expect(row(page, /^day/)).toHaveText([/day-200/, /day-201/]);
  await page.getByLabel("Filter").fill("day-11");
  await expect(row(page, /^day-11/)).toHaveCount(10);
});

test.describe(() => {
  test.use({ settings: "server {\ns3 { enabled = false }\n}" });

  test("a cloud without S3 has no buckets", async ({ page, open, cloud }) => {
    await open("demo");
    await expect(page.getByRole("link", { name: "Buckets" })).toHaveCount(0);
    await expect(cloud.api("demo", "GET", "/v1/buckets")).rejects.toThrow("409");
  });
});
