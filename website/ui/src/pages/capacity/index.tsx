// All hosts as a map or a table, and the chosen one.

import type { ComponentChildren } from "preact";
import { type Flavor, flavors } from "../../api/openstack";
import type { HostRow } from "../../api/types";
import { count, gibibytes, mebibytes } from "../../format";
import { useLoad } from "../../live/load";
import { hosts } from "../../live/rows";
import { go, href, parameter } from "../../router";
import { Button } from "../../widgets/button";
import { Choice } from "../../widgets/choice";
import { Await, Empty, Page } from "../../widgets/page";
import { State } from "../../widgets/state";
import { Filter, Table } from "../../widgets/table";
import { maxMeasured, measured, usageTable, useUsage } from "../usage/data";
import { percent, shareOf, stateOf } from "./claims";
import { HostDetails } from "./host";
import { AddHost, joinRule } from "./join";
import { type Group, HostMap } from "./map";

interface Measure {
  text: string;
  /** The part is null if it is not measured. */
  of: (host: HostRow) => [part: number | null, whole: number];
}

const claimedMemory: Measure = { text: "claimed memory", of: (h) => [h.memory_claimed_mib, h.memory_mib] };

const measures: Record<string, Measure> = {
  "": claimedMemory,
  vcpus: { text: "claimed vCPU", of: (h) => [h.vcpus_claimed, h.vcpus] },
  disk: { text: "claimed disk", of: (h) => [h.disk_claimed_gib, h.disk_gib] },
  cpu: { text: "used CPU", of: (h) => [h.cpu_percent, 100] },
  memory: { text: "used memory", of: (h) => [h.memory_used_mib, h.memory_mib] },
};

/** The share of all hosts together, without those that are not measured. */
function shareIn(rows: HostRow[], measure: Measure): number | null {
  let [parts, wholes] = [0, 0];
  for (const row of rows) {
    const [part, whole] = measure.of(row);
    if (part !== null) [parts, wholes] = [parts + part, wholes + whole];
  }
  return wholes > 0 ? shareOf(parts, wholes) : null;
}

const { compare } = new Intl.Collator("en", { numeric: true });
let ranks = new Map<string, number>();

/** Sorts by name. Names are compared only when a host is new, since that is slow for 10,000. */
function sorted(rows: HostRow[]): HostRow[] {
  if (rows.some(({ name }) => !ranks.has(name))) {
    const names = rows.map(({ name }) => name).sort(compare);
    ranks = new Map(names.map((name, i) => [name, i]));
  }
  const places: HostRow[][] = [];
  for (const row of rows) {
    const rank = ranks.get(row.name) ?? 0;
    places[rank] = [...(places[rank] ?? []), row];
  }
  return places.flat();
}

function groupsOf(rows: HostRow[], measure: Measure): Group[] {
  const byState = parameter("by") === "state";
  const groups = new Map<string, HostRow[]>();
  for (const row of rows) {
    const name = byState ? stateOf(row).is : row.zone;
    if (!groups.get(name)?.push(row)) groups.set(name, [row]);
  }
  return [...groups]
    .sort(([a], [b]) => compare(a, b))
    .map(([name, hosts]) => {
      const share = shareIn(hosts, measure);
      return { name, hosts, summary: `${measure.text} ${share === null ? "is not measured" : percent(share)}` };
    });
}

/** Looks at the amounts only. The scheduler's filters may still refuse the host. */
const hasRoom = (host: HostRow, { vcpus, ram, disk }: Flavor) =>
  host.schedulable &&
  host.vcpus - host.vcpus_claimed >= vcpus &&
  host.memory_mib - host.memory_claimed_mib >= ram &&
  host.disk_gib - host.disk_claimed_gib >= disk;

const linkTo = (id: string) => href("hosts", id) + location.search;
const unknown = <span class="muted">unknown</span>;

const columns: Record<string, (host: HostRow) => ComponentChildren> = {
  Name: ({ id, name }) => <a href={linkTo(id)}>{name}</a>,
  Zone: ({ zone }) => zone,
  State: (host) => <State {...stateOf(host)} />,
  Instances: ({ instances }) => count(instances),
  "vCPU claimed": (h) => `${count(h.vcpus_claimed)} of ${count(h.vcpus)}`,
  "CPU used": (h) => (h.cpu_percent === null ? unknown : percent(h.cpu_percent / 100)),
  "Memory claimed": (h) => `${mebibytes(h.memory_claimed_mib)} of ${mebibytes(h.memory_mib)}`,
  "Memory used": (h) => (h.memory_used_mib === null ? unknown : mebibytes(h.memory_used_mib)),
  "Disk claimed": (h) => `${gibibytes(h.disk_claimed_gib)} of ${gibibytes(h.disk_gib)}`,
};

const amounts = {
  "CPU used": (h: HostRow) => h.cpu_percent ?? -1,
  "Memory used": (h: HostRow) => h.memory_used_mib ?? -1,
};

function Hosts({ all, chosen, room }: { all: HostRow[]; chosen?: string; room?: Flavor }) {
  const showsUsage = parameter("view") === "table" || ["cpu", "memory"].includes(parameter("show"));
  const usage = useUsage("hosts", showsUsage && all.length <= maxMeasured && {});
  if (all.length === 0) {
    return (
      <Empty text="The cloud has no hosts yet. A token lets a machine join." command="kilonova join-token create" />
    );
  }
  const wanted = parameter("q").trim().toLowerCase();
  const rows = sorted(all.map((host) => measured(host, usage.get(host.id)))).filter(
    (host) =>
      (!room || hasRoom(host, room)) &&
      (!wanted || [host.name, host.zone, stateOf(host).is].some((text) => text.toLowerCase().includes(wanted))),
  );
  const measure = measures[parameter("show")] ?? claimedMemory;
  const none = (
    <Empty text="No host matches.">
      <Button onClick={() => go(location.pathname)}>Clear the filter</Button>
    </Empty>
  );
  const details = chosen && <HostDetails key={chosen} id={chosen} />;
  if (parameter("view") === "table") {
    const traffic = usageTable(usage, 2);
    return (
      <>
        {details}
        <Table
          label="Hosts"
          rows={rows}
          columns={{ ...columns, ...traffic.cells }}
          amounts={{ ...amounts, ...traffic.amounts }}
          empty={none}
        />
      </>
    );
  }
  return (
    <>
      {rows.length === 0 ? (
        none
      ) : (
        <HostMap
          groups={groupsOf(rows, measure)}
          share={(host) => shareIn([host], measure)}
          chosen={chosen}
          onChoose={(id) => go(linkTo(id), !!chosen)}
        />
      )}
      {details || (
        <p class="muted">Choose a host to see its instances, or to drain it. The arrow keys move on the map.</p>
      )}
    </>
  );
}

export default function HostPages({ path: [chosen] }: { path: string[] }) {
  const sizes = useLoad(flavors).data ?? [];
  const room = sizes.find(({ name }) => name === parameter("room"));
  if (chosen === "new") return <AddHost />;
  const tools = (
    <>
      <Filter hint="Name, zone or state" />
      <Button look="primary" rule={joinRule} onClick={() => go(href("hosts", "new"))}>
        Add a host
      </Button>
    </>
  );
  return (
    <Page title="Hosts" tools={tools}>
      <div class="choices">
        <Choice label="View" name="view" options={Object.entries({ "": "map", table: "table" })} />
        {parameter("view") !== "table" && (
          <>
            <Choice label="By" name="by" options={Object.entries({ "": "zone", state: "state" })} />
            <Choice label="Show" name="show" options={Object.entries(measures).map(([key, { text }]) => [key, text])} />
          </>
        )}
        <Choice
          label="With room for"
          name="room"
          options={[["", "anything"], ...sizes.map(({ name }): [string, string] => [name, name])]}
        />
      </div>
      <Await data={hosts.all} error={hosts.error.value}>
        {(all) => <Hosts all={all} chosen={chosen} room={room} />}
      </Await>
    </Page>
  );
}
