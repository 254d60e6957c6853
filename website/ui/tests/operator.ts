// What the tests of the operators' pages share.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { join, resolve } from "node:path";
import type { Page } from "@playwright/test";
import type { Cloud } from "./cloud";

/** Settings for hosts that fill up visibly. more is added to the driver's. */
export const smallHosts = (more = "") => `plugin "fake" {
  config {
    vcpus      = 8
    memory_mib = 32768
    disk_gib   = 500
    ${more}
  }
}
`;

/** Joins hosts from a process of their own, named sim-1 and so on. The returned function cuts their power. */
export async function simulate(cloud: Cloud, hosts: number): Promise<() => Promise<void>> {
  const program = resolve(process.env.KILONOVA_BIN ?? "../../bin/kilonova");
  const flags = ["-bind", cloud.ip, "-retry-join", cloud.ip, "-zone", "az2", "-data-dir", join(cloud.dir, "simulator")];
  const simulator = spawn(program, ["operator", "simulate", "-hosts", `${hosts}`, ...flags]);
  let output = "";
  await new Promise<void>((ready, fail) => {
    const read = (data: Buffer) => {
      output += data;
      if (output.includes("hosts are registered")) ready();
    };
    simulator.stdout.on("data", read);
    simulator.stderr.on("data", read);
    simulator.on("error", fail).on("exit", () => fail(new Error(output)));
  });
  const kill = () => simulator.kill("SIGKILL");
  process.on("exit", kill);
  return async () => {
    if (kill()) await once(simulator, "exit");
  };
}

/** Returns a function that says how often the user has clicked since. */
export async function countClicks(page: Page): Promise<() => Promise<number>> {
  await page.evaluate(`window.clicks = 0; addEventListener("click", () => window.clicks++, true)`);
  return () => page.evaluate("window.clicks");
}

export const region = (page: Page, name: string) => page.getByRole("region", { name, exact: true });

/** Returns the text of "Copy as" in the open dialog. */
export async function copied(page: Page, program: string): Promise<string> {
  const dialog = page.getByRole("dialog");
  await dialog.getByRole("button", { name: program, exact: true }).click();
  return (await dialog.getByRole("figure", { name: "Command" }).locator("pre").textContent()) ?? "";
}
