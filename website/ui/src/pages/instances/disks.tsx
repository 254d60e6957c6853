// The local disks and the volumes of an instance.
import type { Change } from "../../api/change";
import { get, list, query } from "../../api/http";
import { compute } from "../../api/openstack";
import { me, type Named, projectId } from "../../api/session";
import type { Instance, Volume } from "../../api/types";
import { gibibytes, mebibytes } from "../../format";
import { useLoad } from "../../live/load";
import { href } from "../../router";
import { Button } from "../../widgets/button";
import { ask } from "../../widgets/dialog";
import { Select } from "../../widgets/field";
import { Await, Card, Empty } from "../../widgets/page";
import { State } from "../../widgets/state";
import { Table } from "../../widgets/table";
import { hindrance, ruleOf, targetOf } from "./actions";

export const attachment = (instance: string, volumeId: string): Change => ({
  requests: [
    {
      method: "POST",
      path: `${compute}/servers/${instance}/os-volume_attachments`,
      body: { volumeAttachment: { volumeId } },
    },
  ],
  kilonova: [["volume", "attach", volumeId, instance]],
  openstack: [["server", "add", "volume", instance, volumeId]],
});

export const askDetach = ({ id, name }: Volume, instance: Named) =>
  ask({
    title: `Detach ${name || id} from ${instance.name}?`,
    verb: "Detach",
    body: <p>Unmount it in the guest first, or data that is not written yet is lost.</p>,
    change: () => ({
      requests: [{ method: "DELETE", path: `${compute}/servers/${instance.id}/os-volume_attachments/${id}` }],
      kilonova: [["volume", "detach", id, instance.id]],
      openstack: [["server", "remove", "volume", instance.id, id]],
    }),
  });

function Volumes({ instance }: { instance: Instance }) {
  const { id, name, project_id, root_device } = instance;
  const projects = project_id !== projectId() && "all";
  const hindered = hindrance(targetOf(instance));
  const path = `/v1/volumes${query({ project: me().admin && project_id })}`;
  const loaded = useLoad(() => list<Volume>(path, "volumes"), ["volumes"]);
  const here = (volume: Volume) => volume.attachments.find(({ instance_id }) => instance_id === id);
  const isRoot = (volume: Volume) => here(volume)?.device === root_device;
  const free = loaded.data?.filter(({ status }) => status === "available") ?? [];
  const attach = () =>
    ask({
      title: `Attach a volume to ${name}`,
      verb: "Attach",
      body: <Select label="Volume" name="volume" options={free} />,
      change: (values) => attachment(id, values.text("volume")),
    });
  const tools = (
    <Button
      rule={ruleOf("os-volumes-attachments:create")}
      off={free.length === 0 ? "No volume is available. Create one under Volumes." : hindered}
      onClick={attach}
    >
      Attach a volume
    </Button>
  );
  return (
    <Card title="Volumes" tools={tools}>
      <Await {...loaded}>
        {(volumes) => (
          <Table
            label="Volumes"
            rows={volumes.filter(here)}
            empty={<Empty text="The instance has no volumes." />}
            columns={{
              Name: (volume) => (
                <a href={href("volumes") + query({ q: volume.id, projects })}>{volume.name || volume.id}</a>
              ),
              State: (volume) => <State is={volume.status} />,
              Device: (volume) => `${here(volume)?.device}${isRoot(volume) ? " (root disk)" : ""}`,
              Size: (volume) => gibibytes(volume.size_gib),
              Health: (volume) => <State is={volume.health} />,
              Actions: (volume) => (
                <Button
                  rule={ruleOf("os-volumes-attachments:delete")}
                  off={isRoot(volume) ? "The root disk cannot be detached." : hindered}
                  onClick={() => askDetach(volume, { id, name })}
                >
                  Detach…
                </Button>
              ),
            }}
          />
        )}
      </Await>
    </Card>
  );
}

/** image is "" if the root disk is a volume. swap is in MiB, the others in GiB. */
type Server = { image: object | ""; flavor: { disk: number; ephemeral: number; swap: number } };

async function readLocalDisks({ id, root_device }: Instance) {
  const { image, flavor } = (await get<{ server: Server }>(`${compute}/servers/${id}`)).server;
  const disks: { id: string; size: string; device?: string }[] = [];
  if (image)
    disks.push({
      id: "Root disk",
      size: flavor.disk ? gibibytes(flavor.disk) : "that of its image",
      device: root_device,
    });
  // A request can ask for less than the flavor allows.
  if (flavor.ephemeral) disks.push({ id: "Ephemeral", size: `up to ${gibibytes(flavor.ephemeral)}` });
  if (flavor.swap) disks.push({ id: "Swap", size: `up to ${mebibytes(flavor.swap)}` });
  return disks;
}

export const Disks = ({ instance }: { instance: Instance }) => (
  <>
    <Card title="Local disks" tools={<small>They are deleted with the instance</small>}>
      <Await {...useLoad(() => readLocalDisks(instance), [], [instance.flavor.id, instance.root_device])}>
        {(rows) => (
          <Table
            label="Local disks"
            rows={rows}
            empty={<Empty text="It has none: its root disk is a volume." />}
            columns={{ Name: ({ id }) => id, Device: ({ device }) => device, Size: ({ size }) => size }}
          />
        )}
      </Await>
    </Card>
    {me().services.volume && <Volumes instance={instance} />}
  </>
);
