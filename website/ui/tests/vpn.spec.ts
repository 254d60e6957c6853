import { createPrivateKey, X509Certificate } from "node:crypto";
import { answer, audit, expect, press, test } from "./fixtures";
import { button, downloaded, expectOff, refused, region, row, tab } from "./steps";

test.use({ settings: `server {\nvpn {\nimage = "kilonova-guest"\nflavor = "m1.tiny"\n}\n}` });

test("a member creates the VPN and a profile, and revokes it", async ({ page, open, cloud }) => {
  await open("demo", "networks");
  await press(page, "Create a network");
  await answer(page, "Create", { Name: "office", Router: "new" });
  await tab(page, "VPN");
  await press(page, "Create the VPN");
  await refused(page, "Create", { "Addresses of clients": "many" }, "invalid clients");
  await audit(page, "vpn-create");
  await answer(page, "Create", { Network: "office", "Addresses of clients": "", "UDP port": "1200" });
  await expect(region(page, "OpenVPN server")).toContainText(/running.*UDP port 1200.*office/);

  await press(page, "Create a profile");
  await refused(page, "Create", { Name: " " }, /name/);
  await page.getByLabel("Name").fill("alice");
  await press(page, "Create");
  const { name, text } = await downloaded(page, button(page, "Download"));
  const part = (tag: string) => text.split(new RegExp(`</?${tag}>`))[1];
  const certificate = new X509Certificate(part("cert"));
  expect(name).toBe("alice.ovpn");
  expect(certificate.checkPrivateKey(createPrivateKey(part("key")))).toBe(true);
  expect(certificate.verify(new X509Certificate(part("ca")).publicKey)).toBe(true);
  expect(await cloud.sh("demo", "kilonova vpn profile bob")).toContain(text.split("<cert>")[0]);
  await audit(page, "vpn-profile");
  await press(page, "Close");
  await press(page, "Revoke alice");
  await answer(page, "Revoke");
  await expect(row(page, /^alice revoked/)).toBeVisible();
  await audit(page, "vpn");

  await cloud.addReader();
  await open("rita", "networks/vpn");
  for (const action of ["Create a profile", "Revoke bob", "Delete…"]) await expectOff(page, action, /rule/);
  await open("demo", "networks/vpn");
  await press(page, "Delete…");
  await answer(page, "Delete");
  await expect(page.getByText("No VPN yet.")).toBeVisible();
});
