// The overview for operators.
import { get } from "../../api/http";
import type { Capacity, FlavorCapacity, HistoryPoint } from "../../api/types";
import { count } from "../../format";
import { useLoad } from "../../live/load";
import { hosts, instances } from "../../live/rows";
import { href } from "../../router";
import { Await, Card, Empty, Failure } from "../../widgets/page";
import { State } from "../../widgets/state";
import { Claims, percent, shareOf, sumOf } from "../capacity/claims";
import { Activity, maxRunning, useRunning } from "./activity";
import { CloudHealth } from "./health";
import { Trend } from "./trend";

const hostsUp = () => hosts.all?.filter(({ status }) => status === "up");

function Trends({ running }: { running: number }) {
  const history = useLoad(() => get<{ points: HistoryPoint[] }>("/v1/history"), ["hosts", "operations"], [], 60_000);
  const up = hostsUp();
  if (!up || !instances.all) return null;
  const past = history.data?.points ?? [];
  const last = past.at(-1);
  const present = {
    at: Math.max(Date.now() / 1000, (last?.at ?? 0) + 1),
    instances: instances.all.length + instances.missing.value,
    operations: running < maxRunning ? running : Math.max(running, last?.operations ?? 0),
    hosts_up: up.length,
    ...sumOf(up),
  };
  const trend = (title: string, to: string, of: (point: HistoryPoint | typeof present) => number, unit = count) => (
    <Trend title={title} to={to} unit={unit} points={[...past, present].map((point) => [point.at, of(point)])} />
  );
  return (
    <>
      <Failure error={history.error} />
      <section class="tiles" aria-label="History">
        {trend("Instances", `${href("instances")}?projects=all`, (p) => p.instances)}
        {trend("Operations running", href("operations"), (p) => p.operations)}
        {trend("Memory claimed", href("hosts"), (p) => shareOf(p.memory_claimed_mib, p.memory_mib), percent)}
        {trend("Hosts up", `${href("hosts")}?by=state`, (p) => p.hosts_up)}
      </section>
    </>
  );
}

const limitNames: Record<string, string> = { VCPU: "vCPU", MEMORY_MB: "memory", DISK_GB: "disk" };

/** Adds up the zones. The limit is that of the zone with the most room. */
function byFlavor(all: FlavorCapacity[]): FlavorCapacity[] {
  const sums = new Map<string, FlavorCapacity>();
  for (const room of all.toSorted((a, b) => b.count - a.count)) {
    const sum = sums.get(room.flavor_id);
    sums.set(
      room.flavor_id,
      sum ? { ...sum, count: sum.count + room.count, partial: sum.partial || room.partial } : room,
    );
  }
  return [...sums.values()].sort((a, b) => b.count - a.count);
}

function StillFits() {
  // The server simulates the placement of every flavor for this.
  const loaded = useLoad(() => get<Capacity>("/v1/capacity"), ["hosts", "instances"], [], 15_000);
  return (
    <Card title="What still fits" tools={<small>of one flavor at a time</small>}>
      <Await {...loaded}>
        {({ flavors }) =>
          flavors.length === 0 ? (
            <Empty text="Nothing fits without hosts and flavors." />
          ) : (
            <ul class="feed fits">
              {byFlavor(flavors).map(({ flavor_id, flavor, count: n, limit, partial }) => (
                <li key={flavor_id}>
                  <a href={`${href("hosts")}?room=${encodeURIComponent(flavor)}`}>{flavor}</a>{" "}
                  <span class="muted">{limit && `limited by ${limitNames[limit] ?? limit}`}</span>{" "}
                  {n > 0 || partial ? (
                    <strong>{`${partial ? "≥ " : ""}${count(n)} more`}</strong>
                  ) : (
                    <State is="none" tone="warn" />
                  )}
                </li>
              ))}
            </ul>
          )
        }
      </Await>
    </Card>
  );
}

const Claimed = () => (
  <Card title="Capacity" tools={<a href={href("hosts")}>Map of hosts</a>}>
    <Await data={hostsUp()}>{(up) => <Claims of={sumOf(up)} />}</Await>
  </Card>
);

export function CloudOverview() {
  const running = useRunning();
  return (
    <>
      <CloudHealth />
      <Trends running={running.data?.length ?? 0} />
      <div class="columns even">
        <Claimed />
        <StillFits />
      </div>
      <Activity running={running} />
    </>
  );
}
