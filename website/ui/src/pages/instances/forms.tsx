// The actions on one instance that ask for something.

import { operands, option } from "../../api/change";
import { compute, flavors, images } from "../../api/openstack";
import { me } from "../../api/session";
import type { Instance } from "../../api/types";
import { go, href } from "../../router";
import { Button } from "../../widgets/button";
import { ask } from "../../widgets/dialog";
import { Input, Select } from "../../widgets/field";
import { act, busy, evacuation, hindrance, ruleOf, targetOf, unhindered } from "./actions";
import { sizeOf } from "./fit";

const rename = ({ id, name }: Instance) =>
  ask({
    title: `Rename ${name}`,
    verb: "Rename",
    body: <Input label="Name" name="name" defaultValue={name} required />,
    change: (values) => ({
      requests: [{ method: "PUT", path: `${compute}/servers/${id}`, body: { server: { name: values.text("name") } } }],
      kilonova: [["instance", "rename", id, operands(values.text("name"))]],
      openstack: [["server", "set", `--name=${values.text("name")}`, id]],
    }),
  });

async function resize({ id, name, flavor }: Instance) {
  const options = (await flavors()).filter((f) => f.id !== flavor.id);
  ask({
    title: `Resize ${name}`,
    verb: "Resize",
    body: (
      <Select
        label="Flavor"
        name="flavor"
        hint="The guest restarts. Afterwards you confirm the resize, or revert it."
        options={options.map((f) => ({ id: f.id, name: `${f.name}: ${sizeOf(f)}` }))}
      />
    ),
    change: (values) => {
      const to = values.text("flavor");
      return act(
        id,
        { resize: { flavorRef: to } },
        ["resize", option("-flavor", to)],
        ["resize", option("--flavor", to)],
      );
    },
  });
}

export const rebuilding = (id: string, imageRef: string) =>
  act(id, { rebuild: { imageRef } }, ["rebuild", option("-image", imageRef)], ["rebuild", option("--image", imageRef)]);

async function rebuild({ id, name, image_id }: Instance) {
  const options = (await images()).filter(({ status }) => status === "active");
  const hint = "All data on the root disk and on ephemeral disks is lost.";
  ask({
    title: `Rebuild ${name}`,
    verb: "Rebuild",
    danger: true,
    confirm: name.trim(),
    body: !me().services.image ? (
      <Input label="Image" name="image" hint={`Its id in Glance. ${hint}`} defaultValue={image_id} required />
    ) : (
      <Select label="Image" name="image" hint={hint} none="Choose an image" options={options} initial={image_id} />
    ),
    mistake: (values) => !values.text("image") && "Choose an image.",
    change: (values) => rebuilding(id, values.text("image")),
  });
}

/** Says which disks a snapshot lacks. That of an instance with a root volume refers to a snapshot of each volume. */
const leftOut = ({ image_id }: Instance) =>
  `It leaves out ephemeral disks${image_id ? " and volumes" : ""}. A backup has all disks.`;

export function snapshot(instance: Instance) {
  const { id, name } = instance;
  ask({
    title: `Take a snapshot of ${name}`,
    verb: "Take",
    body: (
      <Input
        label="Name"
        name="name"
        defaultValue={`${name}-${new Date().toISOString().slice(0, 10)}`}
        hint={leftOut(instance)}
        required
      />
    ),
    change: (values) => {
      const to = values.text("name");
      return act(id, { createImage: { name: to } }, ["snapshot"], ["image", "create", `--name=${to}`], ...operands(to));
    },
    done: () => me().services.image && go(href("instances", id, "snapshots")),
  });
}

export const evacuate = ({ id, name }: { id: string; name: string }) =>
  ask({
    title: `Evacuate ${name}`,
    verb: "Evacuate",
    danger: true,
    body: (
      <p>
        It is built again on another host. Its volumes and addresses stay. It gets blank local disks, and the old ones
        stay in Kept disks.
      </p>
    ),
    change: () => evacuation(id),
  });

const isBuilt = ({ vm_state }: Instance) => vm_state === "active" || vm_state === "stopped";
export const canRebuild = (instance: Instance) =>
  isBuilt(instance) || (instance.vm_state === "error" && !!instance.launched_at);
export const canSnapshot = (instance: Instance) =>
  isBuilt(instance) || ["paused", "suspended"].includes(instance.vm_state);

export function FormButtons({ instance }: { instance: Instance }) {
  const labels = () => import("./labels");
  const settled = canSnapshot(instance); // tags and metadata need the same states
  const forms: [string, string, boolean, typeof hindrance, (instance: Instance) => unknown][] = [
    ["Rename", "servers:update", true, unhindered, rename],
    ["Edit tags", "os-server-tags:update", settled, unhindered, async () => (await labels()).editTags(instance)],
    [
      "Edit metadata",
      "server-metadata:create",
      settled,
      hindrance,
      async () => (await labels()).editMetadata(instance),
    ],
    ["Resize", "servers:resize", isBuilt(instance), hindrance, resize],
    ["Rebuild", "servers:rebuild", canRebuild(instance), hindrance, rebuild],
    ["Take a snapshot", "servers:create_image", settled, busy, snapshot],
    ["Evacuate", "os-evacuate", me().admin && !!instance.host_down, unhindered, evacuate],
  ];
  return (
    <>
      {forms.map(
        ([name, rule, applies, off, open]) =>
          applies && (
            <Button key={name} rule={ruleOf(rule)} off={off(targetOf(instance))} onClick={() => open(instance)}>
              {name}…
            </Button>
          ),
      )}
    </>
  );
}
