// A development agent with the fake driver, for one test.
import { type ChildProcess, execFile, spawn } from "node:child_process";
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";
import { promisify } from "node:util";

const program = resolve(process.env.KILONOVA_BIN ?? "../../bin/kilonova");

export type User = "admin" | "demo";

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

async function end(child: ChildProcess | undefined, signal: NodeJS.Signals) {
  if (child?.kill(signal)) await once(child, "exit");
}

export class Cloud {
  readonly dir = mkdtempSync(join(tmpdir(), "kilonova-ui-"));
  readonly ip = `127.${randomInt(1, 255)}.${randomInt(255)}.1`;
  readonly url = `http://${this.ip}:4746`;
  /** What the agent has printed. */
  output = "";
  agent?: ChildProcess;
  simulator?: ChildProcess;

  constructor(
    private readonly hosts: number,
    settings: string,
    private readonly regions = 1,
  ) {
    writeFileSync(join(this.dir, "test.hcl"), settings);
  }

  async start(regions = this.regions) {
    const files = process.env.KILONOVA_UI_DIR ? ["-ui-dir", process.env.KILONOVA_UI_DIR] : [];
    const own = ["-data-dir", join(this.dir, "data"), "-bind", this.ip, "-config", join(this.dir, "test.hcl")];
    const flags = ["-dev", "-driver", "fake", "-name", "host", "-hosts", `${this.hosts}`, ...own, ...files];
    this.agent = spawn(program, ["agent", ...flags, "-regions", `${regions}`]);
    await this.read(this.agent, "is ready");
  }

  /** Joins a host from a process of its own, named sim-1. The returned function cuts its power. */
  async addHost(): Promise<() => Promise<void>> {
    const flags = ["-bind", this.ip, "-retry-join", this.ip, "-zone", "az2", "-data-dir", join(this.dir, "simulator")];
    this.simulator = spawn(program, ["operator", "simulate", "-hosts", "1", ...flags]);
    await this.read(this.simulator, "hosts are registered");
    return () => end(this.simulator, "SIGKILL");
  }

  /** Starts an agent named joined with a join token. */
  async joinHost(token: string) {
    const file = join(this.dir, "joined.hcl");
    writeFileSync(file, `client { drivers = ["fake"] }`);
    const own = ["-bind", this.ip.replace(/1$/, "2"), "-data-dir", join(this.dir, "joined"), "-config", file];
    this.simulator = spawn(program, ["agent", "-name", "joined", "-join", token, ...own]);
    await this.read(this.simulator, "registered");
  }

  /** Creates the user rita, who may only read in the project demo. */
  async addReader() {
    await this.sh("admin", "echo kilonova | kilonova user create -password-stdin -project demo -role reader rita");
  }

  /** Waits until a process has printed a text. */
  private read(child: ChildProcess, text: string) {
    this.output = "";
    return new Promise<void>((ready, fail) => {
      const add = (data: Buffer) => {
        this.output += data;
        if (this.output.includes(text)) ready();
      };
      child.stdout?.on("data", add);
      child.stderr?.on("data", add);
      child.on("error", fail).on("exit", () => fail(new Error(this.output)));
    });
  }

  stop = (signal: NodeJS.Signals = "SIGTERM") => end(this.agent, signal);

  async remove() {
    this.simulator?.kill("SIGCONT"); // a test may have frozen it
    await end(this.simulator, "SIGTERM"); // the driver of a killed agent would stay
    await this.stop();
    rmSync(this.dir, { recursive: true });
  }

  /** Runs a script with bash as a user, and returns its output. `kilonova` is the program under test. */
  async sh(user: User, script: string): Promise<string> {
    const env = {
      PATH: `${dirname(program)}:${process.env.PATH}`,
      HOME: this.dir,
      OS_CLIENT_CONFIG_FILE: join(this.dir, "data", "clouds.yaml"),
      OS_CLOUD: `kilonova-${user}`,
    };
    const options = { env, cwd: this.dir, maxBuffer: 2 ** 26 };
    return (await promisify(execFile)("bash", ["--norc", "-euo", "pipefail", "-c", script], options)).stdout.trim();
  }

  /** Sends a request as a user, and returns its answer. */
  async api(user: User, method: string, path: string, body?: unknown) {
    const file = join(this.dir, `${randomInt(2 ** 40)}.json`);
    writeFileSync(file, JSON.stringify(body ?? null));
    const version = path.startsWith("/compute") ? "-microversion 2.96" : "";
    const text = await this.sh(user, `kilonova api ${version} ${body ? `-body ${file}` : ""} ${method} '${path}'`);
    return text ? JSON.parse(text) : undefined;
  }

  /** Boots NAME-1 to NAME-COUNT. */
  async runMany(user: User, name: string, count: number) {
    await this.sh(user, `kilonova instance run -flavor m1.tiny -image kilonova-guest -count ${count} ${name}`);
  }

  /** Boots an instance of the smallest flavor, and returns its id. */
  run(user: User, name: string, flags = ""): Promise<string> {
    return this.sh(user, `kilonova instance run -flavor m1.tiny -image kilonova-guest -t '{{.id}}' ${flags} '${name}'`);
  }
}
