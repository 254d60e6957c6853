// The disks that the cluster has replaced and kept, and the losses that nobody has acknowledged yet.
import { type Change, option } from "../api/change";
import { list, query } from "../api/http";
import { volume as volumeApi } from "../api/openstack";
import { post } from "../api/rest";
import type { Named } from "../api/session";
import type { DiskLoss, KeptDisk } from "../api/types";
import { date, gibibytes } from "../format";
import { useLoad } from "../live/load";
import { go } from "../router";
import { Button, Menu } from "../widgets/button";
import { ask, askDelete } from "../widgets/dialog";
import { Input, Select, type Values } from "../widgets/field";
import { Await, Card, Empty, Page } from "../widgets/page";
import { AllProjects, isEverywhere } from "../widgets/projects";
import { State } from "../widgets/state";
import { Filter, Table } from "../widgets/table";
import { NameIn, volumesHref } from "./volumes/forms";

/** The milliseconds between two reads, because kept disks have no events. */
const refresh = 3000;

async function read(all_projects: boolean) {
  const [disks, losses] = await Promise.all([
    list<KeptDisk>(`/v1/kept-disks${query({ all_projects })}`, "kept_disks"),
    list<DiskLoss>(`/v1/disk-losses${query({ all_projects })}`, "disk_losses"),
  ]);
  return { disks, losses };
}

function restoration({ id }: KeptDisk, values: Values): Change {
  const name = values.text("name");
  const disk = values.text("disk") || undefined;
  const type = values.text("type") || undefined;
  return {
    requests: [post(`/v1/kept-disks/${id}/restore`, { name, disk, volume_type: type })],
    kilonova: [["kept-disk", "restore", `-name=${name}`, option("-disk", disk), option("-volume-type", type), id]],
  };
}

async function restore(kept: KeptDisk) {
  const isLocal = kept.kind === "local";
  const types = isLocal ? await list<Named>(`${volumeApi}/types`, "volume_types") : [];
  ask({
    title: `Restore a disk of ${kept.name}`,
    verb: "Restore",
    body: (
      <>
        <p>
          {isLocal
            ? "The disk is copied to a new volume, and stays in this list."
            : "It becomes an ordinary volume, and leaves this list."}
        </p>
        <Input label="Name" name="name" defaultValue={`${kept.name}-restored`} maxLength={255} required />
        {kept.disks.length > 1 && <Select label="Disk" name="disk" options={kept.disks} />}
        {types.length > 1 && <Select label="Type" name="type" none="The default" options={types} />}
      </>
    ),
    change: (values) => restoration(kept, values),
    done: () => go(volumesHref()),
  });
}

const remove = ({ id, name, kept_at }: KeptDisk) =>
  askDelete(
    `the kept disks of ${name}`,
    {
      requests: [{ method: "DELETE", path: `/v1/kept-disks/${id}` }],
      kilonova: [["kept-disk", "delete", id]],
    },
    `They have its data as of ${date(kept_at)}. This cannot be undone.`,
  );

const acknowledge = ({ id, name, instance_id }: DiskLoss) =>
  ask({
    title: `Acknowledge the loss of ${name}?`,
    verb: "Acknowledge",
    body: (
      <p>
        It is then no longer a problem, and the last backup from before it can expire. Kept disks are not deleted by
        this.
      </p>
    ),
    change: () => ({
      requests: [{ method: "DELETE", path: `/v1/disk-losses/${id}` }],
      kilonova: [["disk-loss", "acknowledge", isEverywhere() && "-all-projects", instance_id]],
    }),
  });

function whyNotRestorable({ status, disks }: KeptDisk) {
  if (status === "unreachable") return "Its host is down.";
  if (status === "deleting") return "It is being deleted.";
  return disks.length === 0 && "It has only the state of a TPM.";
}

function diskNames({ kind, cause, disks }: KeptDisk) {
  if (kind === "volume" && cause !== "restore") return "root volume";
  return disks.join(", ") || "TPM";
}

const Actions = ({ kept }: { kept: KeptDisk }) => (
  <Menu text="⋯" label={`Actions for ${kept.name}`}>
    <Button rule="kilonova:kept_disks:restore" off={whyNotRestorable(kept)} onClick={() => restore(kept)}>
      Restore to a volume…
    </Button>
    <Button
      rule="kilonova:kept_disks:delete"
      off={kept.status === "deleting" && "It is being deleted."}
      onClick={() => remove(kept)}
    >
      Delete…
    </Button>
  </Menu>
);

const Disks = ({ rows }: { rows: KeptDisk[] }) => (
  <Table
    label="Kept disks"
    rows={rows}
    search={({ id, name, instance_id, job }) => [id, name, instance_id, job]}
    empty={<Empty text="No kept disks. When the cluster gives an instance blank disks, the old ones appear here." />}
    columns={{
      Name: (row) => <NameIn item={row} project={row.project_id} />,
      State: (row) => <State is={row.status} />,
      Disks: diskNames,
      Size: (row) => row.size_gib > 0 && gibibytes(row.size_gib),
      Cause: (row) => row.cause,
      Kept: (row) => date(row.kept_at),
      Until: (row) => (row.until ? date(row.until) : "you delete it"),
      Actions: (row) => <Actions kept={row} />,
    }}
  />
);

const Losses = ({ rows }: { rows: DiskLoss[] }) => (
  <Card title="Instances that got blank disks">
    <Table
      label="Losses"
      rows={rows}
      search={({ name, instance_id, job }) => [name, instance_id, job]}
      empty={null}
      columns={{
        Instance: (row) => <NameIn item={row} project={row.project_id} />,
        Cause: (row) => row.cause,
        Lost: (row) => date(row.lost_at),
        Actions: (row) => (
          <Button
            rule="kilonova:disk_losses:acknowledge"
            label={`Acknowledge the loss of ${row.name}`}
            onClick={() => acknowledge(row)}
          >
            Acknowledge…
          </Button>
        ),
      }}
    />
  </Card>
);

export default function KeptDisks() {
  const everywhere = isEverywhere();
  const loaded = useLoad(
    () => read(everywhere),
    [],
    [everywhere],
    0,
    () => refresh,
  );
  const tools = (
    <>
      <Filter />
      <AllProjects />
    </>
  );
  return (
    <Page title="Kept disks" tools={tools}>
      <Await {...loaded}>
        {({ disks, losses }) => (
          <>
            {losses.length > 0 && <Losses rows={losses} />}
            <Disks rows={disks} />
          </>
        )}
      </Await>
    </Page>
  );
}
