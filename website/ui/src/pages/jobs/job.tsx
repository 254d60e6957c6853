import { ApiError, get, list, query } from "../../api/http";
import { me } from "../../api/session";
import type { Deployment, Job, JobGroup, JobVersion, Run, Slot } from "../../api/types";
import { age, date, duration, millis } from "../../format";
import { useLoad } from "../../live/load";
import type { Event } from "../../live/stream";
import { go, href } from "../../router";
import { Button, Menu } from "../../widgets/button";
import { Await, Card, Empty, Failure, Page, Tabs } from "../../widgets/page";
import { Table } from "../../widgets/table";
import { UsageGraphs } from "../usage/graphs";
import { askDispatch, askOrder, askRestart, askRevert, askScale, askStop, type Order, showLog } from "./actions";
import { Differences, fileHref, JobState, jobPath, otherProject, readOnly, tables } from "./parts";

type Props = { job: Job };

const about = (name: string) => (event: Event) =>
  tables.includes(event.table) && (event.entity.job ?? event.entity.name) === name;

const useParts = <T,>(job: Job, part: string) =>
  useLoad(() => list<T>(`${jobPath(job.name)}/${part}${query({ project: otherProject(job) })}`, part), about(job.name));

const ordersIn: Record<string, Order[]> = {
  running: ["Pause", "Fail"],
  waiting: ["Fail", "Promote"],
  paused: ["Fail", "Resume"],
};

/** The deployment of the present version, unless it has simply succeeded. */
function Progress({ job }: Props) {
  if (!job.deployment) return null;
  const { status, version, reason, reverts, canaries } = job.deployment;
  if (status === "cancelled" || (status === "successful" && !reverts)) return null;
  const tone = { running: "busy", failed: "bad" }[status] ?? "warn";
  const news = {
    running: "is being deployed",
    waiting: `waits for your promotion of ${canaries?.join(", ")}`,
    paused: "is paused",
    failed: "has failed",
    successful: "is deployed",
  }[status];
  return (
    <section class={`notice deployment ${tone}`} aria-label="Deployment">
      <p>
        <strong>
          Version {version} {news}.
        </strong>{" "}
        {reverts && "It reverts a version that failed."} {reason && <small class="aside">{reason}</small>}
      </p>
      <div class="tools">
        {ordersIn[status]?.map((order) => (
          <Button
            key={order}
            look={order === "Promote" || order === "Resume" ? "primary" : undefined}
            rule="kilonova:jobs:deployment"
            off={readOnly(job)}
            onClick={() => askOrder(job, order)}
          >
            {order}
          </Button>
        ))}
      </div>
    </section>
  );
}

/** "4 of 4 available, 1 canary". The server counts extra slots as available too. */
function summaryOf({ name, count, available }: JobGroup, slots: Slot[]): string {
  const own = slots.filter(({ group }) => group === name);
  const canaries = own.filter(({ canary }) => canary).length;
  const extras = own.filter(({ canary, extra }) => extra && !canary).length;
  const parts = [`${Math.min(available, count)} of ${count} available`];
  if (canaries > 0) parts.push(`${canaries} ${canaries === 1 ? "canary" : "canaries"}`);
  if (extras > 0) parts.push(`${extras} extra`);
  return parts.join(", ");
}

const Groups = ({ job, slots = [] }: Props & { slots?: Slot[] }) => (
  <div class="columns">
    {job.groups?.map((group) => (
      <Card
        key={group.name}
        title={`Group ${group.name}`}
        tools={
          <Button
            rule="kilonova:jobs:scale"
            off={readOnly(job)}
            label={`Scale ${group.name}`}
            onClick={() => askScale(job, group)}
          >
            Scale
          </Button>
        }
      >
        <div class="meter">
          <span>{summaryOf(group, slots)}</span>
          <span class="muted">
            {group.flavor}, {group.image}
          </span>
          {job.balancers
            ?.filter((balancer) => balancer.group === group.name)
            .map(({ name, address, floating_address, serving, reason }) => (
              <span key={name}>
                Balancer {name}: {floating_address ?? address}, {serving} serving {reason}
              </span>
            ))}
          <div class="bar">
            <div style={{ width: `${Math.min(100, (100 * group.available) / (group.count || 1))}%` }} />
          </div>
        </div>
      </Card>
    ))}
  </div>
);

function Slots({ job }: Props) {
  const loaded = useParts<Slot>(job, "slots");
  const notes = ({ reason, due, drifted, exit_code }: Slot) =>
    [
      reason,
      due && `due: ${due}`,
      drifted?.length && `drifted: ${drifted.join(", ")}`,
      exit_code && `exit code ${exit_code}`,
    ]
      .filter(Boolean)
      .join("; ");
  return (
    <>
      {job.type !== "batch" && <Groups job={job} slots={loaded.data} />}
      <Await {...loaded}>
        {(slots) => (
          <Table
            label="Slots"
            rows={slots}
            keyOf={({ name }) => name}
            empty={
              <Empty text={job.type === "batch" ? "No run has slots. Dispatch starts one." : "The job has no slots."} />
            }
            columns={{
              Slot: ({ name, instance_id }) =>
                instance_id ? <a href={href("instances", instance_id)}>{name}</a> : name,
              State: (slot) => (
                <>
                  <JobState is={slot.state} /> <small>{slot.canary ? "canary" : slot.extra && "extra"}</small>
                  <small class="aside">{notes(slot)}</small>
                </>
              ),
              Version: ({ version }) => `${version}`,
              Addresses: ({ addresses = [], floating_ips = [] }) => [...addresses, ...floating_ips].join(", "),
              ...(me().admin && { Host: ({ host }: Slot) => host }),
              Actions: ({ name }) => (
                <Menu text="⋯" label={`Actions for ${name}`}>
                  <Button rule="kilonova:jobs:log" onClick={() => showLog(job, name)}>
                    Log
                  </Button>
                  {job.type !== "batch" && (
                    <Button rule="kilonova:jobs:restart" off={readOnly(job)} onClick={() => askRestart(job, name)}>
                      Restart…
                    </Button>
                  )}
                </Menu>
              ),
            }}
          />
        )}
      </Await>
    </>
  );
}

function Versions({ job }: Props) {
  const deployments = useParts<Deployment>(job, "deployments").data;
  return (
    <Await {...useParts<JobVersion>(job, "versions")}>
      {(versions) => (
        <Table
          label="Versions"
          rows={versions.toSorted((a, b) => b.version - a.version)}
          keyOf={({ version }) => `${version}`}
          empty={<Empty text="The job has no versions." />}
          columns={{
            Version: ({ version, copy_of }) => (
              <>
                {`${version}`} {copy_of !== undefined && <small class="aside">copy of {copy_of}</small>}
              </>
            ),
            Deployment: ({ version }) => {
              const deployment = deployments?.find((d) => d.version === version);
              return (
                deployment && (
                  <>
                    <JobState is={deployment.status} />
                    <small class="aside">{deployment.reason}</small>
                  </>
                )
              );
            },
            Changes: ({ changes }) => changes?.length > 0 && <Differences changes={changes} />,
            Age: ({ created_at }) => age(created_at),
            Actions: ({ version }) =>
              (version !== job.version || job.goal === "stopped") && (
                <Button
                  rule="kilonova:jobs:revert"
                  off={readOnly(job)}
                  label={`Revert to version ${version}`}
                  onClick={() => askRevert(job, version)}
                >
                  Revert
                </Button>
              ),
          }}
        />
      )}
    </Await>
  );
}

const Runs = ({ job }: Props) => (
  <Await {...useParts<Run>(job, "runs")}>
    {(runs) => (
      <Table
        label="Runs"
        rows={runs.toSorted((a, b) => b.number - a.number)}
        keyOf={({ number }) => `${number}`}
        empty={<Empty text="The job has not run yet." command={`kilonova job dispatch ${job.name}`} />}
        columns={{
          Run: ({ number }) => number,
          State: ({ status }) => <JobState is={status} />,
          Version: ({ version }) => `${version}`,
          Parameters: ({ parameters = {} }) =>
            Object.entries(parameters)
              .map((pair) => pair.join("="))
              .join(", "),
          Began: ({ created_at }) => date(created_at),
          Took: ({ created_at, ended_at }) => ended_at && duration(millis(ended_at) - millis(created_at)),
        }}
      />
    )}
  </Await>
);

const Usage = ({ job }: Props) => <UsageGraphs path={jobPath(job.name)} project={job.project_id} />;

export function JobPage({ name, project, tab }: { name: string; project: string; tab: string }) {
  const { data: job, error } = useLoad(() => get<Job>(jobPath(name) + query({ project })), about(name));
  if (error instanceof ApiError && error.status === 404) {
    return (
      <Page title={name}>
        <Empty text="This project has no such job.">
          <a href={href("jobs")}>All jobs</a>
        </Empty>
      </Page>
    );
  }
  if (!job) {
    return (
      <Page title={name}>
        <Await error={error}>{() => null}</Await>
      </Page>
    );
  }
  const batch = job.type === "batch";
  const tabs = { Slots, ...(batch && { Runs }), Usage, Versions };
  const View = Object.entries(tabs).find(([title]) => title.toLowerCase() === tab)?.[1] ?? Slots;
  const stopped = readOnly(job) || (job.goal !== "running" && "The job is stopped. Run its file again.");
  const tools = (
    <>
      {batch ? (
        <Button rule="kilonova:jobs:dispatch" off={stopped} onClick={() => askDispatch(job)}>
          Dispatch
        </Button>
      ) : (
        <Button rule="kilonova:jobs:restart" off={stopped} onClick={() => askRestart(job)}>
          Restart
        </Button>
      )}
      <Button rule="kilonova:jobs:stop" onClick={() => askStop(job)}>
        Stop
      </Button>
      <Button rule="kilonova:jobs:run" off={readOnly(job)} onClick={() => go(fileHref + query({ job: name }))}>
        Run a new version
      </Button>
    </>
  );
  const beside = (
    <span role="status">
      <JobState is={job.status} />{" "}
      <span class="muted">
        version {job.version}
        {job.next_launch && `, next run ${date(job.next_launch)}`}
      </span>
    </span>
  );
  return (
    <Page title={name} beside={beside} tools={tools}>
      <Failure error={error} />
      {job.warnings?.map((warning) => (
        <p key={warning} class="notice warn" role="status">
          {warning}
        </p>
      ))}
      <Progress job={job} />
      <Tabs
        current={tab}
        links={Object.fromEntries(
          Object.keys(tabs).map((title) => [title, href("jobs", name, title.toLowerCase()) + query({ project })]),
        )}
      />
      <View job={job} />
    </Page>
  );
}
