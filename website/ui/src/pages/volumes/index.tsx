import { get, list, query } from "../../api/http";
import type { Volume, VolumeAttachment } from "../../api/types";
import { age, date, gibibytes, words } from "../../format";
import { useLoad } from "../../live/load";
import { instances } from "../../live/rows";
import { href } from "../../router";
import { Button, Menu } from "../../widgets/button";
import { tell } from "../../widgets/dialog";
import { Await, Empty, Facts, Page, Tabs } from "../../widgets/page";
import { AllProjects, isEverywhere } from "../../widgets/projects";
import { State } from "../../widgets/state";
import { Filter, Table } from "../../widgets/table";
import { ruleOf } from "../instances/actions";
import { askDetach } from "../instances/disks";
import { askBackUp, Backups } from "./backups";
import {
  askAttach,
  askCreate,
  askExtend,
  askRemove,
  askRemoveSnapshot,
  askSnapshot,
  foreign,
  NameIn,
  nameOf,
  readSnapshots,
  type Snapshot,
  volumesHref,
} from "./forms";

async function read() {
  const [volumes, snapshots] = await Promise.all([
    list<Volume>(`/v1/volumes${query({ all_projects: isEverywhere() })}`, "volumes"),
    readSnapshots(isEverywhere()),
  ]);
  return { volumes, snapshots };
}

type Data = Awaited<ReturnType<typeof read>>;

/** The reasons of failures, the newest first. Lists do not have them. */
const useMessages = (id: string) =>
  useLoad(
    async () => (await get<Volume>(`/v1/volumes/${id}`)).messages ?? [],
    ({ entity }) => entity.id === id,
  );

function Reason({ id }: { id: string }) {
  return <small class="aside">{useMessages(id).data?.[0]?.cause}</small>;
}

function Details({ volume }: { volume: Volume }) {
  const facts = {
    Size: gibibytes(volume.size_gib),
    Type: volume.type,
    Zone: volume.zone,
    Encrypted: volume.encrypted && "yes",
    Health: volume.health && <State is={volume.health} />,
    Store: [volume.layout?.store, volume.layout?.target_store].filter(Boolean).join(", moving to "),
    Copies: volume.layout?.copies.map(({ host }) => host).join(", "),
    Created: date(volume.created_at),
    Id: <code>{volume.id}</code>,
  };
  return (
    <>
      <Facts of={facts} />
      <Await {...useMessages(volume.id)}>
        {(messages) =>
          messages.map(({ action, cause, detail, request_id, created_at }) => (
            <p key={request_id + created_at} class="notice bad">
              <strong>{words(action)}:</strong> {cause} {detail}
              <small class="aside">
                {date(created_at)} {request_id}
              </small>
            </p>
          ))
        }
      </Await>
    </>
  );
}

const instanceOf = ({ instance_id: id }: VolumeAttachment) => ({ id, name: instances.find(id)?.name ?? id });

function Actions({ volume, snapshots }: { volume: Volume; snapshots: number }) {
  const { status, attachments } = volume;
  const moving = !!volume.moving && "The volume is moving to another store.";
  const busy = moving || (!["available", "in-use"].includes(status) && `The volume has the state “${words(status)}”.`);
  const attach = () => {
    const candidates = (instances.all ?? []).filter(
      ({ id, project_id }) => project_id === volume.project_id && !attachments.some((a) => a.instance_id === id),
    );
    if (candidates.length === 0) throw new Error("The project has no instance to attach it to.");
    askAttach(volume, candidates);
  };
  return (
    <Menu text="⋯" label={`Actions for ${nameOf(volume)}`}>
      <Button onClick={() => tell(nameOf(volume), <Details volume={volume} />)}>Details</Button>
      <hr />
      <Button rule={ruleOf("os-volumes-attachments:create")} off={busy} onClick={attach}>
        Attach…
      </Button>
      {attachments.map(instanceOf).map((instance) => (
        <Button
          key={instance.id}
          rule={ruleOf("os-volumes-attachments:delete")}
          off={moving}
          onClick={() => askDetach(volume, instance)}
        >
          Detach from {instance.name}…
        </Button>
      ))}
      <Button
        rule={`volume/volume:extend${status === "in-use" ? "_attached_volume" : ""}`}
        off={busy}
        onClick={() => askExtend(volume)}
      >
        Extend…
      </Button>
      <Button
        rule="volume/volume:create_snapshot"
        off={busy || foreign(volume.project_id)}
        onClick={() => askSnapshot(volume)}
      >
        Take a snapshot…
      </Button>
      <Button rule="volume/backup:create" off={busy || foreign(volume.project_id)} onClick={() => askBackUp(volume)}>
        Back up…
      </Button>
      <hr />
      <Button
        rule="volume/volume:delete"
        off={
          moving ||
          (status === "in-use" && "Detach the volume first.") ||
          (snapshots > 0 && "Delete its snapshots first.")
        }
        onClick={() => askRemove(volume)}
      >
        Delete…
      </Button>
    </Menu>
  );
}

function Volumes({ volumes, snapshots }: Data) {
  const countOf = ({ id }: Volume) => snapshots.filter(({ volume_id }) => volume_id === id).length;
  return (
    <Table
      label="Volumes"
      rows={volumes}
      search={(row) => [row.name, row.id, row.status, ...row.attachments.map((a) => instanceOf(a).name)]}
      empty={
        <Empty
          text="No volumes yet. A volume is a disk that outlives its instance."
          command="kilonova volume create -size 10 data"
        />
      }
      columns={{
        Name: (row) => <NameIn item={row} project={row.project_id} />,
        State: ({ id, status, health, moving }) => (
          <>
            <State is={status} /> {moving && status !== "retyping" && <State is="migrating" />}{" "}
            {status.includes("error") ? <Reason id={id} /> : health && health !== "healthy" && <State is={health} />}
          </>
        ),
        Size: (row) => gibibytes(row.size_gib),
        "Attached to": (row) =>
          row.attachments.map((a) => (
            <div key={a.id}>
              <a href={href("instances", a.instance_id, "disks")}>{instanceOf(a).name}</a>{" "}
              <span class="muted">{a.device}</span>
            </div>
          )),
        Snapshots: (row) => countOf(row) > 0 && <a href={volumesHref("snapshots", row.id)}>{countOf(row)}</a>,
        Age: (row) => age(row.created_at),
        Actions: (row) => <Actions volume={row} snapshots={countOf(row)} />,
      }}
    />
  );
}

function Snapshots({ volumes, snapshots }: Data) {
  const volumeOf = ({ volume_id }: Snapshot) => volumes.find(({ id }) => id === volume_id);
  const origin = (row: Snapshot) => volumeOf(row)?.name || row.volume_id;
  return (
    <Table
      label="Snapshots"
      rows={snapshots}
      search={(row) => [row.name, row.id, row.volume_id, origin(row)]}
      empty={
        <Empty
          text="No snapshots yet. One keeps the data of a volume as it is at that moment. Take it from the volume's menu."
          command="kilonova volume snapshot create data before-upgrade"
        />
      }
      columns={{
        Name: (row) => <NameIn item={row} project={volumeOf(row)?.project_id} />,
        State: (row) => <State is={row.status} />,
        Volume: (row) => <a href={volumesHref("", row.volume_id)}>{origin(row)}</a>,
        Size: (row) => gibibytes(row.size),
        Age: (row) => age(row.created_at),
        Actions: (row) => (
          <Menu text="⋯" label={`Actions for ${nameOf(row)}`}>
            <Button
              rule="volume/volume:create"
              off={
                row.status === "available"
                  ? foreign(volumeOf(row)?.project_id)
                  : `The snapshot has the state “${words(row.status)}”.`
              }
              onClick={() => askCreate(row.id)}
            >
              Create a volume from it…
            </Button>
            <Button rule="volume/volume:delete_snapshot" onClick={() => askRemoveSnapshot(row)}>
              Delete…
            </Button>
          </Menu>
        ),
      }}
    />
  );
}

const views = [
  { name: "", title: "Volumes", View: Volumes },
  { name: "snapshots", title: "Snapshots", View: Snapshots },
  { name: "backups", title: "Volume backups", View: Backups },
] as const;

export default function VolumePages({ path: [tab] }: { path: string[] }) {
  const loaded = useLoad(read, ["volumes", "volume_snapshots"], [isEverywhere()]);
  const { title, View } = views.find(({ name }) => name === tab) ?? views[0];
  void instances.all; // loads them before a form needs them
  const tools = (
    <>
      <Filter />
      <AllProjects />
      <Button look="primary" rule="volume/volume:create" onClick={() => askCreate()}>
        Create a volume
      </Button>
    </>
  );
  return (
    <Page title={title} tools={tools}>
      <Tabs current={title} links={Object.fromEntries(views.map((view) => [view.title, volumesHref(view.name)]))} />
      <Await {...loaded}>{(data) => <View {...data} />}</Await>
    </Page>
  );
}
