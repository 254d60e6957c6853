// The overview for the users of a project.
import { query } from "../../api/http";
import { limits } from "../../api/openstack";
import { me } from "../../api/session";
import type { InstanceRow } from "../../api/types";
import { count, mebibytes } from "../../format";
import { useLoad } from "../../live/load";
import { instances } from "../../live/rows";
import { go, href } from "../../router";
import { Button } from "../../widgets/button";
import { Await, Card, Empty } from "../../widgets/page";
import { Meter, State } from "../../widgets/state";
import { ruleOf } from "../instances/actions";
import { stateOf } from "../instances/status";
import { Activity, useRunning } from "./activity";
import { Health } from "./health";

const inState = (state: string) => href("instances") + query({ q: `state:${state}` });

function States({ rows }: { rows: InstanceRow[] }) {
  if (rows.length === 0) {
    return (
      <Empty
        text={`No instances in ${me().project?.name} yet.`}
        command="kilonova instance run -flavor m1.tiny -image kilonova-guest hello"
      >
        <Button look="primary" rule={ruleOf("servers:create")} onClick={() => go(href("instances", "new"))}>
          Create one
        </Button>
      </Empty>
    );
  }
  const counts = new Map(["active", "stopped", "error"].map((state) => [state, 0]));
  for (const state of rows.map(stateOf)) counts.set(state, (counts.get(state) ?? 0) + 1);
  return (
    <section class="tiles" aria-label="Instances by state">
      <a class="card tile" href={href("instances")}>
        <span class="muted">Instances</span> <strong>{count(rows.length + instances.missing.value)}</strong>
      </a>
      {[...counts].map(([state, n]) => (
        <a key={state} class="card tile" href={inState(state)}>
          <State is={state} tone={n === 0 ? "off" : undefined} /> <strong>{count(n)}</strong>
        </a>
      ))}
    </section>
  );
}

const Instances = () => (
  <Await data={instances.all} error={instances.error.value}>
    {(rows) => <States rows={rows} />}
  </Await>
);

export function ProjectOverview() {
  const quota = useLoad(limits, ["instances"], [], 2000);
  return (
    <>
      <Health> in {me().project?.name}.</Health>
      <Instances />
      <Card title="Quota" tools={<a href={href("project")}>All quotas</a>}>
        <Await {...quota}>
          {(q) => (
            <div class="meters">
              <Meter label="Instances" used={q.totalInstancesUsed} limit={q.maxTotalInstances} />
              <Meter label="vCPU" used={q.totalCoresUsed} limit={q.maxTotalCores} />
              <Meter label="Memory" used={q.totalRAMUsed} limit={q.maxTotalRAMSize} unit={mebibytes} />
            </div>
          )}
        </Await>
      </Card>
      <Activity running={useRunning()} />
    </>
  );
}
