// The volumes of an instance.
import type { Change } from "../../api/change";
import { list, query } from "../../api/http";
import { compute } from "../../api/openstack";
import { me, type Named } from "../../api/session";
import type { Instance, Volume } from "../../api/types";
import { gibibytes } from "../../format";
import { useLoad } from "../../live/load";
import { href } from "../../router";
import { Button } from "../../widgets/button";
import { ask } from "../../widgets/dialog";
import { Select } from "../../widgets/field";
import { Await, Card, Empty } from "../../widgets/page";
import { State } from "../../widgets/state";
import { Table } from "../../widgets/table";
import { ruleOf } from "./actions";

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

export function Disks({ instance: { id, name, project_id } }: { instance: Instance }) {
  const path = `/v1/volumes${query({ project: me().admin && project_id })}`;
  const loaded = useLoad(() => list<Volume>(path, "volumes"), ["volumes"]);
  const here = (volume: Volume) => volume.attachments.find(({ instance_id }) => instance_id === id);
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
      off={free.length === 0 && "No volume is available. Create one under Volumes."}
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
              Name: (volume) => <a href={href("volumes") + query({ q: volume.id })}>{volume.name || volume.id}</a>,
              State: (volume) => <State is={volume.status} />,
              Device: (volume) => here(volume)?.device,
              Size: (volume) => gibibytes(volume.size_gib),
              Health: (volume) => <State is={volume.health} />,
              Actions: (volume) => (
                <Button rule={ruleOf("os-volumes-attachments:delete")} onClick={() => askDetach(volume, { id, name })}>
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
