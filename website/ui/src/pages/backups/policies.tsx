// The schedules of backups, and the instances that lack a current one.
import { type Change, operands, option } from "../../api/change";
import { deletion, put } from "../../api/rest";
import { me, projectId } from "../../api/session";
import type { BackupKeep, BackupPolicy, BackupPolicySpec } from "../../api/types";
import { count, date } from "../../format";
import { href } from "../../router";
import { Button, Menu } from "../../widgets/button";
import { ask, askDelete } from "../../widgets/dialog";
import { Check, Input, type Values } from "../../widgets/field";
import { Card, Empty } from "../../widgets/page";
import { State } from "../../widgets/state";
import { Table } from "../../widgets/table";
import { inProject } from "../operations/recent";
import { TargetInput } from "./forms";

const policiesPath = "/v1/backup-policies";
export const setRule = "kilonova:backup_policies:set";

const units = {
  last: "Last",
  hourly: "Hourly",
  daily: "Daily",
  weekly: "Weekly",
  monthly: "Monthly",
  yearly: "Yearly",
};
const unitNames = Object.keys(units) as (keyof BackupKeep)[];

/** As the flag -keep: ["daily=7", "weekly=4"]. */
const countsOf = (keep: BackupKeep) => unitNames.filter((unit) => keep[unit]).map((unit) => `${unit}=${keep[unit]}`);

/** The form has no field for the exclusions, so a change passes on those of the policy. */
function setting(name: string, values: Values, exclude?: string[]): Change {
  const given = (field: string) => values.text(field).trim() || undefined;
  const spec: BackupPolicySpec = {
    cron: values.text("cron").trim(),
    time_zone: given("zone"),
    keep: Object.fromEntries(unitNames.map((unit) => [unit, values.number(unit) || undefined])),
    tag: given("tag"),
    target: given("target"),
    all_projects: values.checked("everywhere") || undefined,
    exclude,
  };
  return {
    requests: [put(`${policiesPath}/${encodeURIComponent(name)}`, spec)],
    kilonova: [
      [
        ["backup", "policy", "set", `-cron=${spec.cron}`, `-keep=${countsOf(spec.keep).join(",")}`],
        option("-time-zone", spec.time_zone),
        option("-tag", spec.tag),
        option("-target", spec.target),
        (exclude ?? []).map((id) => `-exclude=${id}`),
        spec.all_projects && "-all-projects",
        operands(name),
      ],
    ],
  };
}

const suggested: BackupPolicySpec = { cron: "0 2 * * *", time_zone: "UTC", keep: { daily: 7, weekly: 4 } };

const Fields = ({ of: spec }: { of: BackupPolicySpec }) => (
  <>
    <div class="pair">
      <Input label="Cron" name="cron" required defaultValue={spec.cron} hint="Minute, hour, day, month, weekday." />
      <Input label="Time zone" name="zone" defaultValue={spec.time_zone} hint="Such as Europe/Berlin." />
    </div>
    <fieldset>
      <legend>Keep</legend>
      <small>The last backups of each instance, and its newest one of so many hours, days, weeks and so on.</small>
      <div class="pair counts">
        {unitNames.map((unit) => (
          <Input key={unit} label={units[unit]} name={unit} type="number" min={0} defaultValue={spec.keep[unit]} />
        ))}
      </div>
    </fieldset>
    <div class="pair">
      <Input label="Tag" name="tag" defaultValue={spec.tag} hint="Empty covers all instances." />
      <TargetInput initial={spec.target} />
    </div>
    {me().admin && <Check label="Cover all projects" name="everywhere" initial={spec.all_projects} />}
  </>
);

const shrinking = "Smaller counts also delete backups that it has already.";

/** The API replaces a policy of the same name, so the form says when that would happen. */
export const askSet = (all: BackupPolicy[]) =>
  ask({
    title: "Set a backup policy",
    verb: "Set",
    body: (values) => {
      const taken = all.some(
        ({ name, project_id }) => name === values.text("name").trim() && project_id === projectId(),
      );
      return (
        <>
          <Input
            label="Name"
            name="name"
            required
            hint={taken && `This replaces the policy of that name. ${shrinking}`}
          />
          <Fields of={suggested} />
        </>
      );
    },
    change: (values) => setting(values.text("name").trim(), values),
  });

const askChange = (policy: BackupPolicy) =>
  ask({
    title: `Change the policy ${policy.name}`,
    verb: "Set",
    body: (
      <>
        <p>{shrinking}</p>
        <Fields of={policy} />
      </>
    ),
    change: (values) => setting(policy.name, values, policy.exclude ?? undefined),
  });

function Actions({ policy }: { policy: BackupPolicy }) {
  const { id, name, project_id, all_projects } = policy;
  const reserved = !!all_projects && !me().admin && "Only an administrator changes a policy for all projects.";
  const foreign = project_id !== projectId() && "Change to the policy's project first.";
  const remove = () =>
    askDelete(
      `the policy ${name}`,
      deletion(policiesPath, id, "backup policy", ""),
      "Its backups stay until they are deleted.",
    );
  return (
    <Menu text="⋯" label={`Actions for ${name}`}>
      <Button rule={setRule} off={reserved || foreign} onClick={() => askChange(policy)}>
        Change…
      </Button>
      <Button rule={setRule} off={reserved} onClick={remove}>
        Delete…
      </Button>
    </Menu>
  );
}

function Overdue({ policies }: { policies: BackupPolicy[] }) {
  const rows = policies.flatMap((policy) =>
    [...policy.overdue_instances, ...(policy.skipped_instances ?? [])].map((instance) => ({ ...instance, policy })),
  );
  const unlisted = policies.reduce((sum, { overdue, skipped }) => sum + overdue + skipped, 0) - rows.length;
  if (rows.length === 0) return null;
  return (
    <Card title="Overdue instances">
      <Table
        label="Overdue instances"
        rows={rows}
        keyOf={({ id, policy }) => `${policy.id}/${id}`}
        empty={null}
        columns={{
          Instance: ({ kind, id, name }) =>
            kind === "instance" ? <a href={href("instances", id, "backups")}>{name}</a> : `${name || id} (${kind})`,
          Policy: ({ policy }) => `${policy.name} ${inProject(policy.project_id)}`,
          "Last backup": ({ last_backup }) => date(last_backup) || "never",
          Reason: ({ reason }) => <span class="aside">{reason}</span>,
        }}
      />
      {unlisted > 0 && <p class="muted">{count(unlisted)} more are not listed.</p>}
    </Card>
  );
}

const scopeOf = ({ instances, tag, all_projects }: BackupPolicy) => (
  <>
    {count(instances)}{" "}
    <span class="muted">
      {tag && `with the tag ${tag}`} {all_projects && "in all projects, with the cloud and its detached volumes"}
    </span>
  </>
);

export const Policies = ({ rows }: { rows: BackupPolicy[] }) => (
  <>
    <Table
      label="Policies"
      rows={rows}
      search={({ name, id, tag, target }) => [name, id, tag, target]}
      empty={
        <Empty
          text="No policies yet. A policy backs instances up on a schedule, and expires their old backups."
          command="kilonova backup policy set -cron '0 2 * * *' -keep daily=7,weekly=4 nightly"
        />
      }
      columns={{
        Name: ({ name, project_id }) => (
          <>
            {name} <span class="muted">{inProject(project_id)}</span>
          </>
        ),
        Cron: ({ cron, time_zone }) => (
          <>
            <code>{cron}</code> <span class="muted">{time_zone}</span>
          </>
        ),
        Keep: ({ keep }) => countsOf(keep).join(", "),
        Target: ({ target }) => target || "default",
        Instances: scopeOf,
        Overdue: ({ overdue }) => (
          <State is="" tone={overdue > 0 ? "warn" : "good"}>
            {overdue > 0 ? count(overdue) : "none"}
          </State>
        ),
        "Next run": ({ next_run }) => date(next_run),
        Actions: (row) => <Actions policy={row} />,
      }}
    />
    <Overdue policies={rows} />
  </>
);
