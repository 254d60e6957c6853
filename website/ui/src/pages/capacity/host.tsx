// One host: its claims, its failed checks and its instances.
import { type Change, option, perform } from "../../api/change";
import { get, query } from "../../api/http";
import { compute } from "../../api/openstack";
import type { Host, HostRow } from "../../api/types";
import { count, date, mebibytes } from "../../format";
import { useLoad } from "../../live/load";
import { hosts, instances } from "../../live/rows";
import { href } from "../../router";
import { Button } from "../../widgets/button";
import { Copyable } from "../../widgets/copy";
import { ask } from "../../widgets/dialog";
import { Input } from "../../widgets/field";
import { Await, Card, Empty, Facts, Failure } from "../../widgets/page";
import { State } from "../../widgets/state";
import { Table } from "../../widgets/table";
import { InstanceState } from "../instances/status";
import { Age, nameOf } from "../operations/recent";
import { measured, usageTable, useUsage } from "../usage/data";
import { UsageCard, useHistory } from "../usage/graphs";
import { Claims, percent, stateOf } from "./claims";
import { askDrain, DrainProgress, drainRule } from "./drain";
import { Evacuation, serviceRule } from "./evacuation";

function setStatus({ id, name }: HostRow, verb: "enable" | "disable", reason = ""): Change {
  const body = { status: `${verb}d`, disabled_reason: reason || undefined };
  return {
    requests: [{ method: "PUT", path: `${compute}/os-services/${id}`, body }],
    kilonova: [["host", verb, option("-reason", reason), name]],
    openstack: [["compute", "service", "set", `--${verb}`, option("--disable-reason", reason), name, "nova-compute"]],
  };
}

const disable = (row: HostRow) =>
  ask({
    title: `Disable ${row.name}`,
    verb: "Disable",
    body: (
      <>
        <p>It gets no new instances. Those that it has keep running.</p>
        <Input label="Reason" name="reason" maxLength={255} />
      </>
    ),
    change: (values) => setStatus(row, "disable", values.text("reason")),
  });

function Instances({ row }: { row: HostRow }) {
  const { cells, amounts } = usageTable(useUsage("instances", { host: row.id, all_projects: true }));
  const all = href("instances") + query({ projects: "all", q: `host:${row.name}` });
  return (
    <Card title={`Instances on ${row.name}`} tools={<a href={all}>Open in Instances</a>}>
      {instances.missing.value > 0 && <p class="muted">These are among the newest of the cloud. It may have more.</p>}
      <Await data={instances.all?.filter(({ host }) => host === row.name)} error={instances.error.value}>
        {(rows) => (
          <Table
            label="Instances"
            amounts={amounts}
            rows={rows}
            empty={<Empty text="It has no instances." />}
            columns={{
              Name: ({ id, name }) => <a href={href("instances", id)}>{name}</a>,
              State: (instance) => <InstanceState {...instance} />,
              Project: ({ project_id }) => nameOf("project", project_id),
              Flavor: ({ flavor }) => flavor,
              Address: ({ addresses }) => addresses[0],
              ...cells,
            }}
          />
        )}
      </Await>
    </Card>
  );
}

function Summary({ row, host }: { row: HostRow; host?: Host }) {
  const { name, cpu_percent, memory_used_mib, status_at } = row;
  const unknown = <span class="muted">not measured</span>;
  const tools = (
    <>
      <a href={href("operations") + query({ host: name })}>Its operations</a>
      {row.disabled ? (
        <Button rule={serviceRule} onClick={() => perform(setStatus(row, "enable"))}>
          Enable
        </Button>
      ) : (
        <Button rule={serviceRule} onClick={() => disable(row)}>
          Disable…
        </Button>
      )}
      <Button
        rule={drainRule}
        off={(row.status === "down" || !!host?.forced_down) && "The host is down. Evacuate its instances instead."}
        onClick={() => askDrain(row)}
      >
        Drain…
      </Button>
    </>
  );
  const facts = {
    State: (
      <>
        <State {...stateOf(row)} />{" "}
        <span class="muted">
          {stateOf(row).is !== row.status && `and ${row.status} `}for <Age of={status_at} />
        </span>
      </>
    ),
    Reason: host?.disabled_reason || host?.status_reason || (!row.disabled && host?.unschedulable_why),
    Fenced: host?.fence && `${date(host.fence.at)}, by ${host.fence.method.replace("_", " ")}`,
    Instances: count(row.instances),
    "CPU used": cpu_percent === null ? unknown : percent(cpu_percent / 100),
    "Memory used": memory_used_mib === null ? unknown : mebibytes(memory_used_mib),
    Agent: host && `${host.agent_version} with ${host.driver}, at ${host.addr}`,
  };
  return (
    <Card title={name} tools={tools}>
      <div class="columns host">
        <Facts of={facts} />
        <div>
          <span class="muted">Claimed by instances</span>
          <Claims of={row} />
        </div>
      </div>
      {host?.failed_checks.map(({ name, text, cure, blocks }) => (
        <div key={name} class={`notice check-failed ${blocks ? "bad" : "warn"}`}>
          <p>
            <strong>{name}</strong>: {text} {blocks && <span class="muted">Blocks {blocks}.</span>}
          </p>
          {cure && <Copyable label={`Cure for ${name}`} text={cure} />}
        </div>
      ))}
    </Card>
  );
}

export function HostDetails({ id }: { id: string }) {
  const { data: host, error } = useLoad(
    () => get<Host>(`/v1/hosts/${encodeURIComponent(id)}`),
    ({ table, entity }) => table === "hosts" && entity.id === id,
    [id],
    1000,
  );
  const history = useHistory(`/v1/hosts/${encodeURIComponent(id)}`);
  const row = hosts.find(id);
  if (!row) return error ? <Failure error={error} /> : null;
  return (
    <>
      <Failure error={error} />
      {host && (host.status === "down" || host.forced_down) && <Evacuation host={host} />}
      <Summary row={measured(row, history.data?.current)} host={host} />
      {(row.disabled || row.draining) && <DrainProgress row={row} />}
      <UsageCard {...history} />
      <Instances row={row} />
    </>
  );
}
