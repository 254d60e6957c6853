// The answer to "is the cluster well?", and what is wrong.
import type { ComponentChildren } from "preact";
import { get, query } from "../../api/http";
import { me } from "../../api/session";
import type { BackupPolicy, HostRow, InstanceRow, Peer, Volume } from "../../api/types";
import { count, counted, date } from "../../format";
import { useLoad } from "../../live/load";
import { usePeers } from "../../live/peers";
import { hosts, instances } from "../../live/rows";
import { href } from "../../router";
import { messageOf } from "../../widgets/page";
import { State } from "../../widgets/state";
import { useOverdue } from "../backups/overdue";
import { stateOf } from "../capacity/claims";
import { Age } from "../operations/recent";

export interface Problem {
  id: string;
  tone: "bad" | "warn";
  text: ComponentChildren;
  link: [text: string, to: string];
}

/** The most lines for problems of one kind. */
const maxLines = 3;
const maxVolumes = 100;

export const Problems = ({ of }: { of: Problem[] }) =>
  of.length > 0 ? (
    <ul class="problems" aria-label="Problems">
      {of.map(({ id, tone, text, link }) => (
        <li key={id}>
          <State is="" tone={tone}>
            <span>{text}</span>
          </State>
          <a href={link[1]}>{link[0]}</a>
        </li>
      ))}
    </ul>
  ) : null;

/** The first lines, and one for the rest. total also counts problems that the list lacks. */
export function some(problems: Problem[], rest: string, to: string, total = problems.length): Problem[] {
  if (total <= maxLines + 1) return problems;
  const text = `${count(total - maxLines)} more ${rest}`;
  return [...problems.slice(0, maxLines), { id: rest, tone: "warn", text, link: ["Show all", to] }];
}

function ofServers(peers: Peer[], error: unknown): Problem[] {
  const line = (id: string, text: string): Problem => ({ id, tone: "bad", text, link: ["Cluster", href("cluster")] });
  if (error) return [line("peers", `The health of the servers is unknown: ${messageOf(error)}`)];
  return [
    ...(peers.some(({ leader }) => leader) ? [] : [line("leader", "The cluster has no leader")]),
    ...peers.filter(({ health }) => health !== "ok").map((p) => line(p.id, `Server ${p.name || p.addr}: ${p.health}`)),
  ];
}

function ofHost(host: HostRow): Problem {
  const { id, name, status, status_at, instances: n } = host;
  const text = (
    <>
      <strong>{name}</strong>{" "}
      {status === "up" ? (
        "takes no new instances"
      ) : (
        <>
          {status} for <Age of={status_at} />
        </>
      )}
      , {counted(n, "instance")} on it
    </>
  );
  const action = status !== "down" ? "Why" : n > 0 ? "Plan evacuation" : "Show";
  return { id, tone: status === "down" ? "bad" : "warn", text, link: [action, href("capacity", id)] };
}

function ofHosts(all: HostRow[]): Problem[] {
  if (all.length === 0) {
    return [{ id: "none", tone: "warn", text: "The cloud has no hosts", link: ["Add one", href("capacity")] }];
  }
  const unwell = all.filter((host) => ["bad", "warn"].includes(stateOf(host).tone));
  unwell.sort((a, b) => Number(b.status === "down") - Number(a.status === "down") || b.instances - a.instances);
  return some(unwell.map(ofHost), "hosts are not well", `${href("capacity")}?by=state`);
}

function ofInstances(all: InstanceRow[]): Problem[] {
  const failed = all.filter(({ state }) => state === "error");
  const unplaced = failed.filter(({ fault }) => fault.includes("No valid host"));
  const [newest] = unplaced;
  const others = failed.length - unplaced.length;
  const problems: Problem[] = [];
  if (newest) {
    const text = `${counted(unplaced.length, "build")} found no host${unplaced.length > 1 ? ", the last" : ":"} ${newest.name}`;
    problems.push({ id: "unplaced", tone: "warn", text, link: ["Why", href("instances", newest.id)] });
  }
  if (others > 0) {
    const to = href("instances") + query({ projects: "all", q: "state:error" });
    problems.push({ id: "error", tone: "warn", text: `${counted(others, "instance")} in error`, link: ["Show", to] });
  }
  return problems;
}

function ofVolumes(all: Volume[]): Problem[] {
  if (all.length === 0) return [];
  const names = all.slice(0, maxLines).map(({ id, name, health }) => `${name || id} is ${health}`);
  const amount = `${all.length === maxVolumes ? "At least " : ""}${counted(all.length, "volume")}`;
  const text = `${amount} at risk: ${names.join(", ")}${all.length > maxLines ? ", …" : ""}`;
  const tone = all.some(({ health }) => health === "lost") ? "bad" : "warn";
  return [{ id: "volumes", tone, text, link: ["Volume stores", href("cluster")] }];
}

/** The instances that lack a current backup, once for each of their policies. */
export function ofPolicies(all: BackupPolicy[]): Problem[] {
  const to = href("backups", "policies") + query({ projects: me().admin && "all" });
  const total = all.reduce((sum, { overdue }) => sum + overdue, 0);
  const listed = all.flatMap((policy) =>
    policy.overdue_instances.map(({ kind, id, name, last_backup }): Problem => {
      const text = (
        <>
          {kind !== "instance" && `The ${kind} `}
          <strong>{name || id}</strong> is overdue for the backup policy {policy.name}. Last backup:{" "}
          {date(last_backup) || "never"}
        </>
      );
      return { id: `${policy.id}/${id}`, tone: "warn", text, link: ["Why", to] };
    }),
  );
  return some(listed, "are overdue for a backup", to, total);
}

async function volumesAtRisk(): Promise<Volume[]> {
  const path = `/v1/volumes${query({ all_projects: true, degraded: true, limit: maxVolumes })}`;
  return me().services.volume ? (await get<{ volumes: Volume[] }>(path)).volumes : [];
}

export function Health() {
  const { data: peers = [], error } = usePeers();
  const volumes = useLoad(volumesAtRisk, ["volumes", "hosts"], [], 5000);
  const policies = useOverdue(true);
  const all = hosts.all;
  const unread = hosts.error.value ?? instances.error.value ?? volumes.error ?? policies.error;
  if (!unread && (!all || !instances.all || !volumes.data || !policies.data || (peers.length === 0 && !error))) {
    return <p class="card health loading">Loading…</p>;
  }
  const problems = [
    ...ofServers(peers, error),
    ...(all ? ofHosts(all) : []),
    ...ofVolumes(volumes.data ?? []),
    ...ofInstances(instances.all ?? []),
    ...ofPolicies(policies.data ?? []),
  ];
  if (unread) {
    const text = `Not everything could be checked: ${messageOf(unread)}`;
    problems.push({ id: "unread", tone: "warn", text, link: ["Cluster", href("cluster")] });
  }
  const tone = problems.length === 0 ? "good" : problems.some(({ tone }) => tone === "bad") ? "bad" : "warn";
  const verdict = { good: "All is well", warn: "Running, with warnings", bad: "Needs attention" }[tone];
  const healthy = peers.filter(({ health }) => health === "ok").length;
  const up = all?.filter(({ status }) => status === "up").length ?? 0;
  const disabled = all?.filter((host) => host.disabled).length;
  const leader = !error && peers.find((peer) => peer.leader);
  return (
    <section class={`card health ${tone}`} aria-label="Health">
      <p role="status">
        <span class="sign" aria-hidden="true">
          {tone === "good" ? "✓" : "!"}
        </span>
        <span>
          <strong>{verdict}:</strong> {!error && `${healthy} of ${counted(peers.length, "server")}, `}
          {count(up)} of {counted(all?.length ?? 0, "host")} up{disabled ? `, ${count(disabled)} disabled` : ""}.
        </span>{" "}
        {leader && <span class="muted">Leader {leader.name}</span>}
      </p>
      <Problems of={problems} />
    </section>
  );
}
