// Causes problems for real, and cures them as the manual says. Those of servers are in e2e/problem_test.go.
import { appendFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { ProblemList } from "../src/api/types";
import { type Cloud, smallHosts, type User } from "./cloud";
import { audit, test as base, expect, press } from "./fixtures";
import { region } from "./steps";

/** For each kind of problem, what its next command prints. null is for a command that this user may not run. */
type Kinds = Record<string, RegExp | null>;

const allWell: Kinds = {};
const hostName = /(host|sim)-\d/;
const distinct = (all: string[]) => [...new Set(all)].sort();

/** Returns the kinds for which a metric is above 0. */
async function measured(cloud: Cloud, metric: string) {
  const text = await cloud.sh("admin", "kilonova api GET /v1/metrics");
  expect(text).toContain("kilonova_problems{");
  return distinct(text.match(new RegExp(`(?<=^${metric}{kind=")[a-z-]+(?=".*} [1-9])`, "gm")) ?? []);
}

/** sees waits for exactly these kinds in a user's status and overview and in the metrics, and runs each "next". */
const test = base.extend<{ sees: (user: User, kinds: Kinds) => Promise<void> }>({
  sees: ({ cloud, page, open }, use) =>
    use(async (user, kinds) => {
      const wanted = Object.keys(kinds).sort();
      let problems: ProblemList["problems"] = [];
      await expect(async () => {
        const json = await cloud.sh(user, "kilonova status -json || true");
        problems = JSON.parse(json).problems;
        expect(distinct(problems.map(({ kind }) => kind)), json).toEqual(wanted);
      }).toPass({ timeout: 60_000 });

      const status = await cloud.sh(user, 'kilonova status || echo "exit $?"');
      expect(status).toMatch(wanted.length > 0 ? /\nexit 1$/ : /^All is well\.$/);
      if (user === "admin") {
        await expect.poll(() => measured(cloud, "kilonova_problems")).toEqual(wanted);
        await expect.poll(() => measured(cloud, "kilonova_problem_since_timestamp_seconds")).toEqual(wanted);
      }
      await open(user);
      const health = region(page, "Health");
      await expect(health.getByRole("status")).toContainText(wanted.length > 0 ? /attention|warnings/ : "All is well");
      for (const kind of wanted) {
        const next = problems.find((problem) => problem.kind === kind)?.next ?? "";
        expect(status).toContain(`Next: ${next}`);
        await expect(health.getByRole("listitem").filter({ hasText: kind }).first()).toContainText(next);
        if (kinds[kind]) expect(await cloud.sh(user, next), next).toMatch(kinds[kind]);
      }
      if (user !== "admin") expect(status + (await health.innerText())).not.toMatch(hostName);
    }),
});

/** Writes NAME.hcl, a service whose check fails with `-var check=fail`. Each change of that variable is a rebuild. */
function writeService(cloud: Cloud, name: string, { count = 1, update = "", job = "" } = {}) {
  const text = `variable "check" { default = "pass" }
    job "${name}" {
      ${job}
      group "web" {
        count     = ${count}
        flavor    = "m1.tiny"
        image     = "kilonova-guest"
        metadata  = { fake_check = var.check }
        user_data = var.check
        network "private" {}
        check "up" { port = 80 }
        update {
          min_healthy_time = "1s"
          ${update}
        }
      }
    }`;
  writeFileSync(join(cloud.dir, `${name}.hcl`), text);
}

const failSoon = 'healthy_deadline = var.check == "fail" ? "3s" : "5m"';

/** Starts the agent again with other settings. */
async function restart(cloud: Cloud, settings: string, regions?: number) {
  await cloud.stop();
  writeFileSync(join(cloud.dir, "test.hcl"), settings);
  await cloud.start(regions);
}

/** Gives the fake driver a control file, and returns a function that sends a line to all hosts. */
async function controlDriver(cloud: Cloud, settings = "") {
  const file = join(cloud.dir, "control");
  await restart(cloud, smallHosts(`control_file = "${file}"`) + settings);
  return (line: object) => appendFileSync(file, `${JSON.stringify(line)}\n`);
}

const failing = (...methods: string[]) => ({
  action: "script",
  failures: methods.map((method) => ({ method, kind: "invalid", message: "out of order" })),
});

const addTwoCopyType = (cloud: Cloud) =>
  cloud.api("admin", "POST", "/volume/v3/types", {
    volume_type: { name: "double", extra_specs: { "kilonova:copies": "2" } },
  });

test("jobs, runs and instances fail", async ({ cloud, page, sees }) => {
  test.slow();
  const control = await controlDriver(cloud);
  writeService(cloud, "shop");
  writeService(cloud, "blog", { count: 2 });
  writeService(cloud, "wiki", { update: failSoon });
  writeService(cloud, "mail", { count: 2, update: "canary = 1" });
  const work = { name: "work", flavor: "m1.tiny", image: "kilonova-guest" };
  await cloud.api("demo", "PUT", "/v1/jobs/report", { type: "batch", parameterized: {}, groups: [work] });
  const endRun = async (run: number, action: string) => {
    const field = (name: string) => cloud.sh("demo", `kilonova instance status -t '{{.${name}}}' report-work-${run}-0`);
    await expect.poll(() => field("status").catch(String)).toBe("ACTIVE");
    control({ action, instance: await field("id") });
  };
  await Promise.all(["shop", "blog", "wiki", "mail"].map((job) => cloud.sh("demo", `kilonova job run ${job}.hcl`)));

  await cloud.sh("demo", "kilonova job run -detach -var check=new mail.hcl");
  await cloud.sh("demo", "kilonova job run -detach -var check=fail wiki.hcl");
  await cloud.sh("demo", "kilonova instance stop shop-web-0; kilonova instance stop blog-web-1");
  await cloud.sh("demo", "kilonova job dispatch -detach report; kilonova job dispatch -detach report");
  await endRun(1, "guest_crash");
  await cloud.sh("admin", "kilonova flavor create -memory 40000 -disk 1 huge");
  await cloud.sh("admin", "kilonova instance run -image kilonova-guest -flavor huge -count 4 -detach big");
  await cloud.sh("admin", "kilonova quota set demo gigabytes=-1");
  await cloud.sh("demo", "kilonova volume create -detach -size 60000000 vast || true");
  control({ action: "guest_crash", instance: await cloud.run("demo", "pet") });
  const ofDemo = {
    "instance-crashed": /CRASHED/,
    "volume-error": /error/,
    "job-down": /shop-web-0 .* held/,
    "job-degraded": /blog-web-1 .* held/,
    "deployment-failed": /wiki-web-0/,
    "deployment-waiting": /promot/,
    "run-failed": /report-work-1-0/,
  };
  await sees("demo", ofDemo);
  await audit(page, "problems-member");
  await sees("admin", { ...ofDemo, "instance-error": /No valid host/ });
  await audit(page, "problems");
  await press(page, "Show more");
  await expect(region(page, "Health").getByText("is in error")).toHaveCount(4);
  await expect(cloud.api("admin", "GET", "/v1/problems?project=demo")).rejects.toThrow("404"); // it is no id
  expect(await cloud.sh("admin", "kilonova status -project admin -t '{{.counts}}' || true")).toBe(
    "map[instance-error:4]",
  );

  await cloud.sh("demo", "kilonova instance start shop-web-0; kilonova instance start blog-web-1");
  await cloud.sh("demo", "kilonova job promote mail; kilonova volume delete vast; kilonova instance start pet");
  await cloud.sh("demo", "kilonova job run -detach -var check=mended wiki.hcl");
  await endRun(2, "guest_power_off");
  await sees("demo", allWell);
  await cloud.sh("admin", "for n in 1 2 3 4; do kilonova instance delete big-$n; done");
  await sees("admin", allWell);
});

test.describe(() => {
  test.use({ hosts: 1, settings: 'server { lease_ttl = "6s" }' });

  test("a host hangs with guests and volumes", async ({ cloud, sees }) => {
    await cloud.addHost();
    await addTwoCopyType(cloud);
    await cloud.run("demo", "db", "-zone az2");
    await cloud.sh("demo", "kilonova volume create -size 1 -zone az2 single");
    await cloud.sh("demo", "kilonova volume create -size 1 -type double mirrored");

    cloud.simulator?.kill("SIGSTOP");
    const ofDemo = { "instances-unknown": /db +UNKNOWN/, "volume-lost": /lost/, "volume-degraded": /degraded/ };
    await sees("admin", { ...ofDemo, "host-down": /down/ });
    await sees("demo", ofDemo);

    cloud.simulator?.kill("SIGCONT");
    await sees("admin", allWell);
  });
});

test("moves fail, and then the driver", async ({ cloud, sees }) => {
  const control = await controlDriver(cloud, "server {\n rebalance { threshold = 10 }\n}");
  await cloud.sh("admin", "kilonova host disable host-2; kilonova host disable host-3");
  await cloud.sh("demo", "kilonova instance run -image kilonova-guest -flavor m1.medium -count 6 web");
  await cloud.sh("admin", "kilonova host enable host-2; kilonova host enable host-3");

  control(failing("live_migrate"));
  await expect.poll(() => cloud.sh("admin", "kilonova rebalance run")).toContain("stopped until");
  await expect(cloud.sh("admin", "kilonova host drain -no-restart host-1")).rejects.toThrow();
  control({ action: "host_health", healthy: false, description: "a fan has failed" });
  await sees("admin", { "rebalancer-stopped": /resume/, "drain-stuck": /out of order/, "host-unhealthy": /a fan/ });
  await sees("demo", allWell);

  control(failing());
  control({ action: "host_health", healthy: true });
  await cloud.sh("admin", "kilonova rebalance resume");
  await expect(() => cloud.sh("admin", "kilonova host drain host-1")).toPass();
  await sees("admin", allWell);
});

test("backups, objects and load balancers fail", async ({ cloud, sees }) => {
  const control = await controlDriver(cloud);
  const s3 = (path: string, flags = "") =>
    cloud.sh(
      "demo",
      `eval "$(kilonova aws credentials -env)"
      curl -sS --aws-sigv4 aws:amz:us-east-1:s3 -u "$AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY" \
        -H 'x-amz-content-sha256: UNSIGNED-PAYLOAD' ${flags} ${cloud.url}/${path}`,
    );
  await s3("box", "-f -X PUT");
  await s3("box/notes", "-f -T test.hcl");
  await cloud.run("demo", "web-1");
  const second = await cloud.run("demo", "web-2");
  const [{ network_id, fixed_ips }] = (await cloud.api("demo", "GET", `/network/v2.0/ports?device_id=${second}`)).ports;
  await cloud.sh("demo", "kilonova load-balancer create -port 80 shop web-1 web-2");
  await cloud.sh("demo", "kilonova load-balancer create -port 80 blog web-2");
  const backup = await cloud.sh("demo", "kilonova backup create -t '{{.id}}' web-1");

  control(failing("open_disks"));
  await cloud.sh("admin", "rm data/server/objects/blobs/*/*");
  expect(await s3("box/notes")).toContain("DataLost");
  // Fake hosts check no members, but a member also fails when another project has its address.
  await cloud.sh("demo", "kilonova instance delete web-2");
  await expect(() => cloud.api("admin", "POST", "/network/v2.0/ports", { port: { network_id, fixed_ips } })).toPass();
  await cloud.sh("admin", `truncate -s 100 data/backups/instances/*/manifests/${backup}`);
  await expect(cloud.sh("demo", `kilonova backup verify ${backup}`)).rejects.toThrow();
  await cloud.sh("demo", "kilonova backup policy set -cron @yearly -keep last=1 yearly");
  await expect(cloud.sh("demo", "kilonova backup policy run yearly")).rejects.toThrow();
  const kinds = {
    "backup-damaged": /damaged/,
    "backup-overdue": /web-1.*failed/,
    "balancer-down": /gets no connections/,
    "balancer-degraded": /gets no connections/,
  };
  await sees("admin", { ...kinds, "objects-lost": /box +notes/ });
  await sees("demo", { ...kinds, "objects-lost": null }); // only administrators may list the keys

  control(failing());
  await s3("box/notes", "-f -T test.hcl");
  await cloud.sh("demo", "kilonova load-balancer remove shop web-2");
  await cloud.sh("demo", "kilonova load-balancer add blog web-1; kilonova load-balancer remove blog web-2");
  await cloud.sh("demo", `kilonova backup policy run yearly; kilonova backup delete ${backup}`);
  await sees("admin", allWell);
});

test.describe(() => {
  test.use({ hosts: 1, regions: 2 });

  test("a rollout fails, the state goes back, and a region and a store go", async ({ cloud, sees }) => {
    const snapshot = "KILONOVA_PASSPHRASE='a phrase for the test' kilonova operator snapshot";
    writeService(cloud, "shop", { update: failSoon, job: 'multiregion {\n region "RegionTwo" {}\n}' });
    await expect(cloud.sh("demo", "kilonova job run -var check=fail shop.hcl")).rejects.toThrow();
    await cloud.sh("demo", "kilonova volume create -size 1 data");
    await cloud.sh("admin", `${snapshot} save old.snap`);
    await cloud.sh("admin", "kilonova project create newer");
    await cloud.run("demo", "newer");
    await expect.poll(() => cloud.sh("admin", "kilonova project list -region RegionTwo")).toContain("newer");
    await cloud.sh("admin", `${snapshot} restore -allow-authority old.snap`);
    await sees("admin", { "rollout-failed": /RegionTwo.*failed/, "region-held": /held/, "host-orphans": /newer/ });
    await sees("demo", { "rollout-failed": /RegionTwo.*failed/ });

    await cloud.sh("admin", "kilonova region follow -region RegionTwo");
    await cloud.sh("admin", "kilonova host orphans -adopt-all");
    await cloud.sh("demo", "kilonova job run shop.hcl");
    await sees("admin", allWell);

    await restart(cloud, "client {\n volumes { enabled = false }\n}", 1);
    await sees("admin", {
      "region-down": /RegionTwo.*down/,
      "store-down": /disabled this store/,
      "volume-lost": /lost/,
    });
    await restart(cloud, "");
    await sees("admin", allWell);
  });
});

test.describe(() => {
  test.use({ hosts: 0, settings: "tls { auto = true }" });

  test("a cloud has no hosts", async ({ cloud, sees }) => {
    await sees("admin", { "no-hosts": /knjoin/ });
    await cloud.joinHost(await cloud.sh("admin", "kilonova join-token create"));
    await sees("admin", allWell);
  });
});

test("a certificate has one day left", async ({ cloud, sees }) => {
  await cloud.sh(
    "admin",
    `kilonova tls ca create
    kilonova tls cert create -server -client -name new
    printf '%s\\n' '[old]' database=index serial=serial policy=any copy_extensions=copy '[any]' >ca.cnf
    touch index
    openssl x509 -x509toreq -copy_extensions copy -in new.pem -key new-key.pem -out request
    openssl ca -batch -config ca.cnf -name old -cert kilonova-ca.pem -keyfile kilonova-ca-key.pem -md sha256 \
      -rand_serial -preserveDN -startdate 20200101000000Z -days 1 -in request -outdir . -notext -out server.pem`,
  );
  const tls = `tls {
    rpc       = true
    ca_file   = "${cloud.dir}/kilonova-ca.pem"
    cert_file = "${cloud.dir}/server.pem"
    key_file  = "${cloud.dir}/new-key.pem"
  }`;
  await restart(cloud, tls);
  await sees("admin", { "certificate-expires": /host +127/ });

  await cloud.sh("admin", "cp new.pem server.pem");
  cloud.agent?.kill("SIGHUP");
  await sees("admin", allWell);
});

test.describe(() => {
  test.use({ settings: smallHosts('latency = { create = "300ms", live_migrate = "300ms" }') });

  test("ordinary work raises no alarm", async ({ cloud, sees }) => {
    const alarms: string[] = [];
    /** Looks for problems as often as it can, until some work has ended. */
    const watch = async (name: string, work: Promise<unknown>) => {
      const ended = work.then(() => true);
      do {
        for (const kind of await measured(cloud, "kilonova_problems")) alarms.push(`${name}: ${kind}`);
      } while (!(await Promise.race([ended, false])));
    };
    const run = (command: string) => watch(command, cloud.sh("admin", `kilonova ${command}`));
    writeService(cloud, "shop");
    await sees("admin", allWell);
    await addTwoCopyType(cloud);
    await run("job run shop.hcl");
    await run("job run -var check=new shop.hcl");
    await run("job scale shop 3");
    await run("instance migrate -live shop-web-0");
    await run("volume create -size 1 -type double mirrored");
    for (const name of ["a", "b", "c"]) await run(`volume create -size 1 ${name}`);
    await run("host drain -volumes host-1 host-2");
    await run("job scale -detach shop 2");
    await run("job stop shop");
    await watch("a host joins", cloud.addHost());
    expect(distinct(alarms)).toEqual([]);

    // A fake volume moves at once, unless its new host hangs.
    const volume = `/volume/v3/volumes/${await cloud.sh("admin", "kilonova volume status -t '{{.id}}' a")}`;
    cloud.simulator?.kill("SIGSTOP");
    await cloud.api("admin", "POST", `${volume}/action`, { "os-migrate_volume": { host: "sim-1@fake#fake" } });
    expect(await measured(cloud, "kilonova_problems")).not.toContain("volume-degraded");
    expect((await cloud.api("admin", "GET", volume)).volume.migration_status).toBe("migrating");
  });
});
