// The backups of the Block Storage API, which are kept where images are.
import { list, query } from "../../api/http";
import { volume as volumeApi } from "../../api/openstack";
import { deletion, post } from "../../api/rest";
import type { Named } from "../../api/session";
import type { Volume } from "../../api/types";
import { date, gibibytes, words } from "../../format";
import { useLoad } from "../../live/load";
import { go, href } from "../../router";
import { Button, Menu } from "../../widgets/button";
import { ask, askDelete } from "../../widgets/dialog";
import { Check, Input } from "../../widgets/field";
import { Await, Empty } from "../../widgets/page";
import { isEverywhere } from "../../widgets/projects";
import { State } from "../../widgets/state";
import { Table } from "../../widgets/table";
import { foreign, NameIn, nameOf, volumesHref } from "./forms";

interface Backup extends Named {
  volume_id: string;
  status: string;
  size: number;
  is_incremental: boolean;
  has_dependent_backups: boolean;
  fail_reason: string | null;
  data_timestamp: string;
  /** For administrators. */
  "os-backup-project-attr:project_id"?: string;
}

const path = `${volumeApi}/backups`;
const restoreRule = "volume/backup:restore";
const projectOf = (backup: Backup) => backup["os-backup-project-attr:project_id"];

export async function askBackUp(volume: Volume) {
  const earlier = await list<Named>(path + query({ volume_id: volume.id, status: "available" }), "backups");
  ask({
    title: `Back up ${nameOf(volume)}`,
    verb: "Back up",
    body: (
      <>
        <Input
          label="Name"
          name="name"
          defaultValue={`${volume.name || "volume"}-${new Date().toLocaleDateString("sv")}`}
          hint={volume.status === "in-use" && "It lacks what the guest has not written yet."}
          maxLength={255}
          required
        />
        {earlier.length > 0 && (
          <Check label="Incremental: store only what differs from the last backup" name="incremental" />
        )}
      </>
    ),
    change: (values) => {
      const name = values.text("name");
      const incremental = values.checked("incremental");
      return {
        requests: [post(path, { backup: { name, volume_id: volume.id, incremental, force: true } })],
        openstack: [
          ["volume", "backup", "create", "--force", incremental && "--incremental", `--name=${name}`, volume.id],
        ],
      };
    },
    done: () => go(volumesHref("backups")),
  });
}

const restore = (backup: Backup) =>
  ask({
    title: `Restore ${nameOf(backup)} to a new volume`,
    verb: "Restore",
    body: <Input label="Name" name="name" defaultValue={`${nameOf(backup)}-restored`} maxLength={255} required />,
    change: (values) => ({
      requests: [post(`${path}/${backup.id}/restore`, { restore: { name: values.text("name") } })],
    }),
    done: () => go(href("volumes")),
  });

const rollBack = (backup: Backup, volume: Volume) =>
  ask({
    title: `Roll ${nameOf(volume)} back to ${nameOf(backup)}?`,
    verb: "Roll back",
    danger: true,
    confirm: nameOf(volume).trim(),
    body: <p>This overwrites the volume: everything that was written since {date(backup.data_timestamp)} is lost.</p>,
    change: () => ({
      requests: [post(`${path}/${backup.id}/restore`, { restore: { volume_id: volume.id } })],
      openstack: [["volume", "backup", "restore", "--force", backup.id, volume.id]],
    }),
  });

const remove = (backup: Backup) =>
  askDelete(`the backup ${nameOf(backup)}`, deletion(path, backup.id, "", "volume backup"));

const isUnsettled = ({ status }: Backup) => ["creating", "restoring", "deleting"].includes(status);

function notWritable(volume?: Volume) {
  if (!volume) return "The volume was deleted. Restore the backup to a new one.";
  if (volume.status === "in-use") return "Detach the volume first.";
  return volume.status !== "available" && `The volume has the state “${words(volume.status)}”.`;
}

function Actions({ backup, volume }: { backup: Backup; volume?: Volume }) {
  const unusable = backup.status !== "available" && `The backup has the state “${words(backup.status)}”.`;
  const needed = backup.has_dependent_backups && "Delete the incremental backups that follow it first.";
  return (
    <Menu text="⋯" label={`Actions for ${nameOf(backup)}`}>
      <Button rule={restoreRule} off={unusable || foreign(projectOf(backup))} onClick={() => restore(backup)}>
        Restore to a new volume…
      </Button>
      <Button
        rule={restoreRule}
        off={unusable || notWritable(volume)}
        onClick={() => volume && rollBack(backup, volume)}
      >
        Roll back…
      </Button>
      <Button rule="volume/backup:delete" off={isUnsettled(backup) ? unusable : needed} onClick={() => remove(backup)}>
        Delete…
      </Button>
    </Menu>
  );
}

/** The milliseconds between two looks at backups that are changing, which have no events. */
const pace = 1000;

export function Backups({ volumes }: { volumes: Volume[] }) {
  const listPath = `${path}/detail${query({ all_tenants: isEverywhere() })}`;
  const loaded = useLoad(
    () => list<Backup>(listPath, "backups"),
    ["volumes"],
    [listPath],
    pace,
    (all) => (all.some(isUnsettled) ? pace : 0),
  );
  const origin = ({ volume_id }: Backup) => volumes.find(({ id }) => id === volume_id);
  return (
    <Await {...loaded}>
      {(rows) => (
        <Table
          label="Volume backups"
          rows={rows}
          search={(row) => [row.name, row.id, row.volume_id, origin(row)?.name]}
          empty={
            <Empty
              text="No volume backups yet. Unlike a snapshot, one outlives its volume. Make it from the volume's menu."
              command="openstack volume backup create --force data"
            />
          }
          columns={{
            Name: (row) => <NameIn item={row} project={projectOf(row)} />,
            State: ({ status, fail_reason }) => (
              <>
                <State is={status} />
                <small class="aside">{fail_reason}</small>
              </>
            ),
            Volume: (row) => {
              const volume = origin(row);
              return volume ? (
                <a href={volumesHref("", volume.id)}>{nameOf(volume)}</a>
              ) : (
                <span class="muted">deleted</span>
              );
            },
            Kind: (row) => (row.is_incremental ? "incremental" : "full"),
            Size: (row) => gibibytes(row.size),
            "Data of": (row) => date(row.data_timestamp),
            Actions: (row) => <Actions backup={row} volume={origin(row)} />,
          }}
        />
      )}
    </Await>
  );
}
