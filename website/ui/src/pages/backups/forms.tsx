// What can be done with the backups of instances.
import { type Change, operands, option } from "../../api/change";
import { get, list } from "../../api/http";
import { flavors, networks, volume } from "../../api/openstack";
import { deletion, post } from "../../api/rest";
import { me, type Named, projectId } from "../../api/session";
import type { Backup, BackupRequest, BackupRestore, BackupRestoreRequest } from "../../api/types";
import { date } from "../../format";
import { go, href } from "../../router";
import { post as note } from "../../shell/notes";
import { ask, askDelete, tell } from "../../widgets/dialog";
import { Check, Input, pairsOf, Select, TextArea, type Values } from "../../widgets/field";
import { messageOf } from "../../widgets/page";
import { inProject } from "../operations/recent";

const backupsPath = "/v1/backups";

/** "the backup of web from 2027-01-01 02:00:00". */
export const titleOf = ({ source_name, created_at }: Backup) => `the backup of ${source_name} from ${date(created_at)}`;

export const TargetInput = ({ initial }: { initial?: string }) => (
  <Input label="Target" name="target" defaultValue={initial} hint="Empty is the cloud's default target." />
);

function creation(instance_id: string, target: string): Change {
  const body: BackupRequest = { instance_id, target: target || undefined };
  return {
    requests: [post(backupsPath, body)],
    kilonova: [["backup", "create", option("-target", target), instance_id]],
  };
}

export const askCreate = ({ id, name }: Named) =>
  ask({
    title: `Back up ${name}`,
    verb: "Back up",
    body: (
      <>
        <p>All disks are copied as of one moment. A running guest goes on. The backup stays until it is deleted.</p>
        <TargetInput />
      </>
    ),
    change: (values) => creation(id, values.text("target").trim()),
  });

/** Replaces the names of the new networks by ids. The server refuses a name that is unknown or ambiguous. */
function networkMap(text: string, known: Named[]): Record<string, string> {
  const idOf = (asked: string) => {
    const [only, other] = known.filter(({ name }) => name === asked);
    return asked && only && !other ? only.id : asked;
  };
  return Object.fromEntries(Object.entries(pairsOf(text)).map(([old, asked]) => [old, idOf(asked)]));
}

function restoration(backup: Backup, values: Values, known: Named[]): Change {
  const given = (name: string) => values.text(name).trim() || undefined;
  const mapped = networkMap(values.text("networks"), known);
  const body: BackupRestoreRequest = {
    name: values.text("name"),
    flavor_id: given("flavor"),
    volume_type: given("type"),
    zone: given("zone"),
    networks: Object.keys(mapped).length > 0 ? mapped : undefined,
    project_id: values.checked("project") ? backup.project_id : undefined,
    stopped: values.checked("stopped") || undefined,
  };
  return {
    requests: [post(`${backupsPath}/${backup.id}/restore`, body)],
    kilonova: [
      [
        ["backup", "restore", `-name=${body.name}`],
        option("-flavor", body.flavor_id),
        option("-volume-type", body.volume_type),
        option("-zone", body.zone),
        Object.entries(mapped).map(([old, id]) => `-network=${old}=${id}`),
        option("-project", body.project_id),
        body.stopped && "-stopped",
        backup.id,
      ],
    ],
  };
}

/** Opens the history of the instance, which shows the progress, and says how it differs from the old one. */
function follow([answer]: unknown[]) {
  const { instance_id, notes } = answer as BackupRestore;
  go(href("instances", instance_id, "history"));
  if (!notes?.length) return;
  tell(
    "The restore has begun",
    <ul>
      {notes.map((text) => (
        <li key={text}>{text}</li>
      ))}
    </ul>,
  );
}

export async function askRestore(backup: Backup) {
  const [sizes, known, types] = await Promise.all([
    flavors(),
    networks(backup.project_id),
    me().services.volume ? list<Named>(`${volume}/types`, "volume_types") : [],
  ]);
  ask({
    title: `Restore ${titleOf(backup)}`,
    verb: "Restore",
    body: (
      <>
        <p>The new instance has a volume for each disk. It gets the old addresses if they are free.</p>
        <Input label="Name" name="name" required maxLength={255} defaultValue={`${backup.instance_name}-copy`} />
        <Select label="Flavor" name="flavor" options={sizes} none="The old one" />
        {backup.project_id !== projectId() && (
          <Check label={`Create it ${inProject(backup.project_id)}`} name="project" initial />
        )}
        <Check label="Leave it stopped" name="stopped" />
        <details>
          <summary>Networks, volume type and zone</summary>
          <TextArea
            label="Networks"
            name="networks"
            rows={2}
            hint="OLD=NEW on each line moves the interfaces of a network, and OLD= leaves them out."
          />
          <div class="pair">
            <Select label="Volume type" name="type" options={types} none="The old ones" />
            <Input label="Zone" name="zone" />
          </div>
        </details>
      </>
    ),
    change: (values) => restoration(backup, values, known),
    done: follow,
  });
}

/** name is the instance's present one. */
export const askRollback = (backup: Backup, name: string) =>
  ask({
    title: `Roll ${name} back to ${date(backup.created_at)}?`,
    verb: "Roll back",
    danger: true,
    body: (
      <p>
        This overwrites its disks: everything that was written since the backup is lost. The instance keeps all its ids,
        and stays stopped.
      </p>
    ),
    confirm: name.trim(),
    change: () => ({
      requests: [post(`${backupsPath}/${backup.id}/restore`, { in_place: true } satisfies BackupRestoreRequest)],
      kilonova: [["backup", "restore", "-in-place", operands(backup.id)]],
    }),
    done: follow,
  });

/** The milliseconds between two looks at a verification, which has no events. */
export const verifyPace = 2000;

/** Reports the result of a verification in the bar at the bottom. */
async function awaitVerification(backup: Backup) {
  const id = `verify-${backup.id}`;
  note({ id, tone: "busy", text: `Verifying ${titleOf(backup)}…` });
  try {
    let last = await get<Backup>(`${backupsPath}/${backup.id}`);
    while (last.verifying) {
      await new Promise((resolve) => setTimeout(resolve, verifyPace));
      last = await get<Backup>(`${backupsPath}/${backup.id}`);
    }
    if (last.upkeep_error) throw new Error(last.upkeep_error);
    if (last.status !== "available") throw new Error(`it has the status ${last.status}. ${last.error}`);
    note({ id, tone: "good", text: `Intact: ${titleOf(backup)}.` });
  } catch (error) {
    note({ id, tone: "bad", text: `The verification of ${titleOf(backup)} has failed: ${messageOf(error)}` });
  }
}

export const askVerify = (backup: Backup) =>
  ask({
    title: `Verify ${titleOf(backup)}?`,
    verb: "Verify",
    body: <p>A server reads all its data, and that of the instance's other backups in the target {backup.target}.</p>,
    change: () => ({
      requests: [post(`${backupsPath}/${backup.id}/verify`, {})],
      kilonova: [["backup", "verify", backup.id]],
    }),
    done: () => void awaitVerification(backup),
  });

export const askRemove = (backup: Backup, isLast: boolean) =>
  askDelete(
    titleOf(backup),
    deletion(backupsPath, backup.id, "backup", ""),
    `${isLast ? "The instance has no other available backup." : "The instance's other backups stay whole."} This cannot be undone.`,
  );
