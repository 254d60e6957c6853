// The backups of a project or of an instance.
import type { ComponentChildren } from "preact";
import { list, query } from "../../api/http";
import type { Backup, Instance } from "../../api/types";
import { age, bytes, date } from "../../format";
import { useLoad } from "../../live/load";
import { instances } from "../../live/rows";
import { href } from "../../router";
import { Button, Menu } from "../../widgets/button";
import { tell } from "../../widgets/dialog";
import { Await, Card, Empty, Facts } from "../../widgets/page";
import { State, type Tone } from "../../widgets/state";
import { Table } from "../../widgets/table";
import { inProject } from "../operations/recent";
import { askCreate, askRemove, askRestore, askRollback, askVerify, titleOf, verifyPace } from "./forms";

/** Verifications and failed deletions have no events. */
const isUnsettled = ({ verifying, status }: Backup) => verifying || status === "deleting";

export const useBackups = (filter: { instance?: string; all_projects?: boolean }) =>
  useLoad(
    () => list<Backup>(`/v1/backups${query(filter)}`, "backups"),
    ({ table, entity }) => table === "backups" && (!filter.instance || entity.instance_id === filter.instance),
    [filter],
    1000,
    (all) => (all.some(isUnsettled) ? verifyPace : 0),
  );

const tones: Record<string, Tone> = { damaged: "bad", missing: "bad" };

const BackupState = ({ backup: { status, verifying, error, upkeep_error, kept } }: { backup: Backup }) => (
  <>
    <State is={status} tone={tones[status]} /> {verifying && <State is="verifying" />}
    {(error || upkeep_error) && <small class="aside">{error || upkeep_error}</small>}
    {kept && <small class="aside">Kept: {kept}</small>}
  </>
);

const consistencies: Record<string, string> = {
  stopped: "stopped: the guest was off",
  frozen: "frozen: its file systems were at rest",
  crash: "crash: as after a power cut",
};

function Details({ backup }: { backup: Backup }) {
  const facts = {
    Status: <BackupState backup={backup} />,
    Disks: backup.disks > 0 && `${backup.disks}, with ${bytes(backup.size_bytes)}`,
    Data: backup.size_bytes > 0 && bytes(backup.data_bytes),
    Lacks: backup.lost_files > 0 && `${backup.lost_files} files of images or objects that no server had`,
    Consistency: consistencies[backup.consistency] ?? backup.consistency,
    Policy: backup.policy,
    Target: backup.target,
    Verified: date(backup.verified_at),
    Source: <code>{`${backup.kind} ${backup.source_id}`}</code>,
    Id: <code>{backup.id}</code>,
  };
  return <Facts of={facts} />;
}

/** The rows of instances may be incomplete, and then do not tell. */
const isDeleted = ({ kind, instance_id }: Backup) =>
  kind === "instance" && !!instances.all && instances.missing.value === 0 && !instances.find(instance_id);

/** The backups that only the command line restores. */
const restoreCommands: Record<string, string> = {
  volume: "kilonova backup restore -volume",
  cloud: "kilonova operator backup restore",
};

function Actions({ backup, all }: { backup: Backup; all: Backup[] }) {
  const { id, kind, status, instance_id, source_id, source_name } = backup;
  const instance = instances.find(instance_id);
  const unusable = !["available", "damaged"].includes(status) && `The backup has the status “${status}”.`;
  const unrestorable = unusable || (kind in restoreCommands && `Restore it with “${restoreCommands[kind]}”.`);
  const isLast = () => !all.some((b) => b.source_id === source_id && b.id !== id && b.status === "available");
  return (
    <Menu text="⋯" label={`Actions for ${titleOf(backup)}`}>
      <Button onClick={() => tell(`Backup of ${source_name}`, <Details backup={backup} />)}>Details</Button>
      <hr />
      <Button rule="kilonova:backups:restore" off={unrestorable} onClick={() => askRestore(backup)}>
        Restore to a new instance…
      </Button>
      <Button
        rule="kilonova:backups:restore"
        off={
          unrestorable ||
          (isDeleted(backup) && "The instance was deleted. Restore the backup to a new one.") ||
          (instance?.state === "active" && "Stop the instance first.")
        }
        onClick={() => askRollback(backup, instance?.name ?? source_name)}
      >
        Roll back…
      </Button>
      <Button rule="kilonova:backups:verify" off={unusable} onClick={() => askVerify(backup)}>
        Verify…
      </Button>
      <hr />
      <Button
        rule="kilonova:backups:delete"
        off={status === "deleting" && unusable}
        onClick={() => askRemove(backup, isLast())}
      >
        Delete…
      </Button>
    </Menu>
  );
}

const nameOf = ({ instance_id, source_name }: Backup) => instances.find(instance_id)?.name ?? source_name;

function InstanceCell(backup: Backup) {
  const gone = isDeleted(backup);
  const linked = backup.kind === "instance" && !gone;
  return (
    <>
      {linked ? <a href={href("instances", backup.instance_id, "backups")}>{nameOf(backup)}</a> : nameOf(backup)}{" "}
      <span class="muted">
        {gone && "(deleted)"} {backup.kind !== "instance" && `(${backup.kind})`} {inProject(backup.project_id)}
      </span>
    </>
  );
}

const searched = (backup: Backup) => [
  ...[nameOf(backup), backup.source_name, backup.source_id, backup.kind, isDeleted(backup) ? "deleted" : ""],
  ...[backup.id, backup.status, backup.policy, backup.target],
];

/** With ofOne, all rows are of one instance. */
export const BackupTable = ({ rows, ofOne, empty }: { rows: Backup[]; ofOne?: boolean; empty: ComponentChildren }) => (
  <Table<Backup>
    label="Backups"
    rows={rows}
    empty={empty}
    search={ofOne ? undefined : searched}
    columns={{
      ...(!ofOne && { Instance: InstanceCell }),
      Created: ({ created_at }) => (
        <>
          {date(created_at)} <span class="muted">{age(created_at)} ago</span>
        </>
      ),
      Status: (row) => <BackupState backup={row} />,
      Data: (row) => row.size_bytes > 0 && bytes(row.data_bytes),
      Policy: (row) => row.policy,
      Target: (row) => row.target,
      Actions: (row) => <Actions backup={row} all={rows} />,
    }}
  />
);

export function InstanceBackups({ instance }: { instance: Instance }) {
  const loaded = useBackups({ instance: instance.id });
  const tools = (
    <Button rule="kilonova:backups:create" onClick={() => askCreate(instance)}>
      Back up
    </Button>
  );
  const empty = (
    <Empty text="The instance has no backups.">
      <a href={href("backups", "policies")}>Back it up on a schedule</a>
    </Empty>
  );
  return (
    <Card title="Backups" tools={tools}>
      <Await {...loaded}>{(rows) => <BackupTable rows={rows} empty={empty} ofOne />}</Await>
    </Card>
  );
}
