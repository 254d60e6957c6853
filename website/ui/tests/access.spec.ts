import { answer, audit, expect, press, test } from "./fixtures";
import { copied, expectOff, refused, region, tab, visit } from "./steps";

test("an administrator sets up a project, in which a new user then works", async ({ page, open, cloud, browser }) => {
  const dialog = page.getByRole("dialog");
  await open("admin", "access/roles");
  await press(page, "Create role");
  await answer(page, "Create", { Name: "auditor" });
  await expect(page.getByRole("row", { name: /^auditor/ })).toBeVisible();
  await expectOff(page, "Delete admin", /immutable/);
  await audit(page, "roles");

  await visit(page, "Flavors");
  await press(page, "Create flavor");
  await page.getByLabel("Name").fill("shop.small");
  await page.getByLabel("Extra specs").fill("fast");
  await press(dialog, "Create");
  await expect(dialog.getByRole("alert")).toContainText("is not KEY=VALUE");
  await page.getByLabel("Extra specs").fill("hw:cpu_policy=fast");
  await press(dialog, "Create");
  await expect(dialog.getByRole("alert")).toContainText("is not one of");
  await answer(page, "Create", { vCPUs: "2", "Extra specs": "team=a=b" });
  await expect(page.getByRole("row", { name: /shop.small 2 1 GiB 10 GiB all projects team=a=b/ })).toBeVisible();
  await audit(page, "flavors");

  await visit(page, "Access");
  await press(page, "Create project");
  await answer(page, "Create", { Name: "shop", Description: "The web shop" });
  await expect(page.getByRole("heading", { level: 1 })).toHaveText("shop");
  const project = page.url();
  const quotas = { compute: "Instances", network: "Floating IPs", volume: "Size in GiB" };
  for (const [service, label] of Object.entries(quotas)) {
    await press(page, `Edit ${service} quotas`);
    await answer(page, "Save", { [label]: "7" });
    await expect(page.getByRole("region", { name: `${service} quotas` })).toContainText(`${label}0 of 7`);
  }
  await audit(page, "project-empty");

  await page.getByRole("link", { name: "All projects" }).click();
  await expect(page.getByRole("link", { name: "shop" })).toBeVisible();
  await audit(page, "projects");
  await tab(page, "Users");
  await press(page, "Create user");
  await dialog.getByLabel("Password").fill("first secret");
  for (const program of ["kilonova", "openstack"]) expect(await copied(page, program)).not.toContain("secret");
  await expect(dialog.getByRole("button", { name: "curl" })).toHaveCount(0);
  await audit(page, "user-create");
  await answer(page, "Create", { Name: "alice", Project: "shop" });
  await press(page, "Password of alice");
  await dialog.getByLabel("Password").fill("second secret");
  await expect(dialog.getByRole("group", { name: "Copy as" })).not.toContainText(/secret|curl/);
  await answer(page, "Set");
  await press(page, "Disable alice");
  await expect(page.getByRole("row", { name: /alice disabled/ })).toBeVisible();
  await audit(page, "users");
  await press(page, "Enable alice");
  await expect(page.getByRole("row", { name: /alice enabled/ })).toBeVisible();

  await page.goto(project);
  await press(page, "Grant a role…");
  await answer(page, "Grant", { User: "alice", Role: "auditor" });
  const members = region(page, "Members").getByRole("row", { name: /^alice/ });
  await expect(members).toHaveCount(2);
  await audit(page, "project");
  await press(page, "Revoke auditor from alice");
  await answer(page, "Revoke");
  await expect(members).toHaveText([/member/]);

  await press(page, "Grant a role…");
  await dialog.getByLabel("User").selectOption("alice");
  await dialog.getByLabel("Role").selectOption("admin");
  await press(dialog, "Grant");
  await expect(dialog).toContainText("For this project alone, choose manager.");
  await expect(members).toHaveText([/member/]);
  await dialog.getByLabel("Give power over the whole cloud").check();
  expect(await copied(page, "kilonova")).toContain("-whole-cloud");
  await press(dialog, "Grant");
  await press(page, "Revoke admin from alice");
  await answer(page, "Revoke");
  await expect(members).toHaveText([/member/]);

  const alice = await browser.newPage();
  await alice.goto(`${cloud.url}/ui/`);
  await alice.getByLabel("User").fill("alice");
  await alice.getByLabel("Password").fill("second secret");
  await alice.keyboard.press("Enter");
  await expect(alice.getByText("No instances in shop yet.")).toBeVisible();
  await expect(region(alice, "Quota")).toContainText("Instances0 of 7");
  await expect(alice.getByRole("link", { name: "Access" })).toHaveCount(0);
  await alice.close();

  await cloud.run("demo", "web");
  await page.getByRole("link", { name: "All projects" }).click();
  await press(page, "Delete demo");
  await expect(dialog).toContainText("It still has 1 instance.");
  await audit(page, "project-delete");
  await press(dialog, "Cancel");
  for (const [view, name] of Object.entries({
    Projects: "shop",
    Users: "alice",
    Roles: "auditor",
    Flavors: "shop.small",
  })) {
    await (view === "Flavors" ? visit : tab)(page, view);
    await press(page, `Delete ${name}`);
    await answer(page, "Delete");
    await expect(page.getByRole("row", { name })).toHaveCount(0);
  }
});

test("the copied commands of Access do what the buttons do", async ({ page, open, cloud }) => {
  test.slow();
  /** Runs the command of a form instead of sending it. A test has no terminal at which to type a password. */
  const run = async (program: string, button: string, fields: Record<string, string>) => {
    await press(page, button);
    const dialog = page.getByRole("dialog");
    for (const [label, value] of Object.entries(fields)) {
      const field = dialog.getByLabel(label, { exact: true });
      await (["User", "Role", "Project"].includes(label) ? field.selectOption(value) : field.fill(value));
    }
    const script = (await copied(page, program))
      .replace("kilonova user create", "echo secret | kilonova user create -password-stdin")
      .replace("--password-prompt", "--password=secret");
    await cloud.sh("admin", script);
    await press(dialog, "Cancel");
  };
  const visit = (path: string) => page.goto(`${cloud.url}/ui/access/${path}`);
  await open("admin", "access");
  for (const program of ["kilonova", "openstack", "curl"]) {
    const name = `it's $${program}`;
    await visit("flavors");
    await run(program, "Create flavor", { Name: program, vCPUs: "3", "Memory in MiB": "2048", "Disk in GiB": "0" });
    await page.reload();
    await expect(page.getByRole("row", { name: `${program} 3 2 GiB none` })).toBeVisible();
    await visit("projects");
    await run(program, "Create project", { Name: name, Description: "a b" });
    if (program !== "curl") {
      await visit("users");
      await run(program, "Create user", { Name: name, Project: name, Role: "reader" });
    }
    await visit("projects");
    await page
      .getByRole("row", { name: `${name} enabled a b` })
      .getByRole("link")
      .click();
    await run(program, "Grant a role…", { User: "demo" });
    await run(program, "Edit compute quotas", { Instances: "3", "Memory in MiB": "-1" });
    await run(program, "Edit network quotas", { "Floating IPs": "4" });
    await run(program, "Edit volume quotas", { "Size in GiB": "5" });
    await page.reload();
    await expect(page.getByRole("row", { name: /^demo member/ })).toBeVisible();
    await expect(page.getByRole("row", { name: `${name} reader` })).toHaveCount(program === "curl" ? 0 : 1);
    for (const text of ["Instances0 of 3", "Memory in MiB0, no limit", "Floating IPs0 of 4", "Size in GiB0 of 5"]) {
      await expect(page.getByRole("main")).toContainText(text);
    }
    await run(program, `Delete ${name}`, {});
  }
  expect(await cloud.sh("admin", "kilonova project list")).not.toContain("it's");
});

test("a member reads the flavors, and changes their password", async ({ page, open, cloud }) => {
  await open("demo", "access/flavors?q=tiny");
  await expect(page).toHaveURL(`${cloud.url}/ui/flavors?q=tiny`);
  await expectOff(page, "Delete m1.tiny", /rule/);
  await page.getByRole("banner").getByRole("button", { name: "demo" }).last().click();
  await press(page, "Change password…");
  const password = "pässword 2";
  await refused(
    page,
    "Change",
    { "Current password": "wrong", "New password": password, "New password again": "other" },
    "differ",
  );
  await refused(page, "Change", { "New password again": password }, "The current password is wrong");
  expect(await copied(page, "kilonova")).toBe("kilonova user password");
  await expect(page.getByRole("button", { name: "curl" })).toHaveCount(0);
  await audit(page, "password");
  await page.getByLabel("Current password").fill("kilonova");
  await press(page, "Change");
  await expect(page.getByRole("dialog", { name: "Change your password" })).toBeHidden();
  await refused(page, "Log in", { Password: "kilonova" }, "wrong");
  await answer(page, "Log in", { Password: password });
  await expect(page.getByRole("banner").getByRole("status")).toContainText("live");
});
