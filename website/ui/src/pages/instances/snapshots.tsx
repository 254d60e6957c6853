// The images that were made of an instance.
import { list, query } from "../../api/http";
import { type Image, image } from "../../api/openstack";
import type { Instance } from "../../api/types";
import { bytes, date, words } from "../../format";
import { useLoad } from "../../live/load";
import { go, href } from "../../router";
import { Button, Menu } from "../../widgets/button";
import { ask } from "../../widgets/dialog";
import { Await, Card, Empty } from "../../widgets/page";
import { State } from "../../widgets/state";
import { Table } from "../../widgets/table";
import { askRemove } from "../images/remove";
import { busy, hindrance, ruleOf, targetOf } from "./actions";
import { canRebuild, canSnapshot, rebuilding, snapshot } from "./forms";

const rollBack = ({ id, name }: Instance, to: Image) =>
  ask({
    title: `Roll ${name} back to ${to.name}?`,
    verb: "Roll back",
    danger: true,
    confirm: name.trim(),
    body: (
      <p>
        This rebuilds it from the snapshot: what was written to the root disk since {date(to.created_at)} is lost, and
        so is all data on ephemeral disks. It keeps its addresses, and its volumes stay as they are.
      </p>
    ),
    change: () => rebuilding(id, to.id),
  });

const wrongState = ({ vm_state }: Instance) => `The instance has the state “${words(vm_state)}”.`;

function Actions({ instance, row }: { instance: Instance; row: Image }) {
  const unready = row.status !== "active" && `The snapshot has the state “${row.status}”.`;
  const off =
    unready ||
    (!row.size && "It consists of snapshots of volumes. Create an instance from it, or roll back to a backup.") ||
    (!canRebuild(instance) && wrongState(instance)) ||
    hindrance(targetOf(instance));
  return (
    <Menu text="⋯" label={`Actions for ${row.name}`}>
      <Button rule={ruleOf("servers:rebuild")} off={off} onClick={() => rollBack(instance, row)}>
        Roll back…
      </Button>
      <Button
        rule={ruleOf("servers:create")}
        off={unready}
        onClick={() => go(href("instances", "new") + query({ image: row.id }))}
      >
        Create an instance from it…
      </Button>
      <Button rule="delete_image" off={row.protected && "The image is protected."} onClick={() => askRemove(row)}>
        Delete…
      </Button>
    </Menu>
  );
}

export function Snapshots({ instance }: { instance: Instance }) {
  // Any project can give its images this property.
  const path = `${image}/images${query({ instance_uuid: instance.id, owner: instance.project_id })}`;
  const loaded = useLoad(() => list<Image>(path, "images"), ["images"]);
  const off = canSnapshot(instance) ? busy(targetOf(instance)) : wrongState(instance);
  const tools = (
    <Button rule={ruleOf("servers:create_image")} off={off} onClick={() => snapshot(instance)}>
      Take a snapshot
    </Button>
  );
  return (
    <Card title="Snapshots" tools={tools}>
      <Await {...loaded}>
        {(rows) => (
          <Table
            label="Snapshots"
            rows={rows}
            empty={
              <Empty text="The instance has no snapshots. One is an image of its root disk; a backup has all disks." />
            }
            columns={{
              Name: ({ id, name }) => <a href={href("images") + query({ q: id })}>{name || id}</a>,
              State: ({ status }) => <State is={status} />,
              Size: ({ size }) => !!size && bytes(size),
              Created: ({ created_at }) => date(created_at),
              Actions: (row) => <Actions instance={instance} row={row} />,
            }}
          />
        )}
      </Await>
    </Card>
  );
}
