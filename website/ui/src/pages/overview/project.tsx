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
import { Await, Card, Empty, Failure } from "../../widgets/page";
import { Meter, State } from "../../widgets/state";
import { useOverdue } from "../backups/overdue";
import { ruleOf } from "../instances/actions";
import { Activity, useRunning } from "./activity";
import { ofPolicies, type Problem, Problems, some } from "./health";

const inState = (state: string) => href("instances") + query({ q: `state:${state}` });

const failureOf = ({ id, name, fault }: InstanceRow): Problem => ({
  id,
  tone: "bad",
  text: (
    <>
      <strong>{name}</strong> {fault || "is in error"}
    </>
  ),
  link: ["Why", href("instances", id)],
});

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
  for (const { state } of rows) counts.set(state, (counts.get(state) ?? 0) + 1);
  const failures = rows.filter(({ state }) => state === "error").map(failureOf);
  return (
    <>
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
      {failures.length > 0 && (
        <Card title="Failures">
          <Problems of={some(failures, "are in error", inState("error"))} />
        </Card>
      )}
    </>
  );
}

const Instances = () => (
  <Await data={instances.all} error={instances.error.value}>
    {(rows) => <States rows={rows} />}
  </Await>
);

function OverdueBackups() {
  const { data = [], error } = useOverdue(false);
  const problems = ofPolicies(data);
  if (problems.length === 0 && !error) return null;
  return (
    <Card title="Overdue backups">
      <Failure error={error} />
      <Problems of={problems} />
    </Card>
  );
}

export function ProjectOverview() {
  const quota = useLoad(limits, ["instances"], [], 2000);
  return (
    <>
      <Instances />
      <OverdueBackups />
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
