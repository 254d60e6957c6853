import { type Change, operands, option } from "../../api/change";
import { list, query } from "../../api/http";
import { images, leastDisk, volume as volumeApi } from "../../api/openstack";
import { deletion, post } from "../../api/rest";
import { type Named, projectId } from "../../api/session";
import type { Volume } from "../../api/types";
import { gibibytes } from "../../format";
import { href } from "../../router";
import { ask, askDelete } from "../../widgets/dialog";
import { Input, Select, type Values } from "../../widgets/field";
import { Uses } from "../../widgets/inventory";
import { isEverywhere } from "../../widgets/projects";
import { attachment } from "../instances/disks";
import { inProject } from "../operations/recent";

export interface Snapshot extends Named {
  volume_id: string;
  status: string;
  size: number;
  created_at: string;
}

const volumesPath = `${volumeApi}/volumes`;
const snapshotsPath = `${volumeApi}/snapshots`;

export const readSnapshots = (all_tenants = false) =>
  list<Snapshot>(`${snapshotsPath}/detail${query({ all_tenants })}`, "snapshots");

export const nameOf = ({ id, name }: Named) => name || id;

export const NameIn = ({ item, project }: { item: Named; project?: string }) => (
  <>
    {nameOf(item)} <span class="muted">{inProject(project)}</span>
  </>
);

/** Says why no copy can be made of another project's data: it would belong to the user's project. */
export const foreign = (project = projectId()) => project !== projectId() && "Change to its project first.";

/** The link to a tab, which keeps "All projects". */
export const volumesHref = (tab = "", q = "") =>
  (tab ? href("volumes", tab) : href("volumes")) + query({ q, projects: isEverywhere() && "all" });

/** What a new volume can begin with. It needs at least `least` GiB. */
interface Source extends Named {
  kind: "image" | "snapshot";
  least: number;
}

function creation(values: Values, sources: Source[]): Change {
  const name = values.text("name");
  const source = sources.find(({ id }) => id === values.text("source"));
  const size = values.number("size") || (source?.least ?? 1);
  const type = source?.kind === "snapshot" ? "" : values.text("type");
  const from = source && { [source.kind === "image" ? "imageRef" : "snapshot_id"]: source.id };
  const command = (dash: string) => [
    ["volume", "create", `${dash}size=${size}`],
    option(`${dash}${source?.kind}`, source?.id),
    option(`${dash}type`, type),
    operands(name),
  ];
  return {
    requests: [post(volumesPath, { volume: { name, size, volume_type: type || undefined, ...from } })],
    kilonova: [command("-")],
    openstack: [command("--")],
  };
}

/** initial is the id of a snapshot to begin with. */
export async function askCreate(initial?: string) {
  const [allImages, snapshots, types] = await Promise.all([
    images(),
    readSnapshots(),
    list<Named>(`${volumeApi}/types`, "volume_types"),
  ]);
  const sources: Source[] = [
    ...allImages
      .filter(({ status }) => status === "active")
      .map((image) => ({
        id: image.id,
        name: `Image ${nameOf(image)}`,
        kind: "image" as const,
        least: leastDisk(image),
      })),
    ...snapshots
      .filter(({ status }) => status === "available")
      .map((s) => ({ id: s.id, name: `Snapshot ${nameOf(s)}`, kind: "snapshot" as const, least: s.size })),
  ];
  ask({
    title: "Create a volume",
    verb: "Create",
    body: (values) => {
      const source = sources.find(({ id }) => id === values.text("source"));
      const least = source?.least ?? 1;
      return (
        <>
          <div class="pair">
            <Input label="Name" name="name" maxLength={255} required />
            <Input label="Size in GiB" name="size" type="number" min={least} placeholder={`${least}`} />
          </div>
          <div class="pair">
            <Select label="Content" name="source" none="Empty" options={sources} initial={initial} />
            {types.length > 1 && source?.kind !== "snapshot" && (
              <Select label="Type" name="type" none="The default" options={types} />
            )}
          </div>
        </>
      );
    },
    change: (values) => creation(values, sources),
  });
}

export const askAttach = (volume: Volume, instances: Named[]) =>
  ask({
    title: `Attach ${nameOf(volume)}`,
    verb: "Attach",
    body: <Select label="Instance" name="instance" options={instances} />,
    change: (values) => attachment(values.text("instance"), volume.id),
  });

export const askExtend = (volume: Volume) =>
  ask({
    title: `Extend ${nameOf(volume)}`,
    verb: "Extend",
    body: (
      <Input
        label="Size in GiB"
        name="size"
        type="number"
        min={volume.size_gib + 1}
        defaultValue={`${2 * volume.size_gib}`}
        hint={`It has ${gibibytes(volume.size_gib)}, and can never shrink. Grow the file system in the guest afterwards.`}
        required
      />
    ),
    change: (values) => {
      const size = values.number("size");
      return {
        requests: [post(`${volumesPath}/${volume.id}/action`, { "os-extend": { new_size: size } })],
        kilonova: [["volume", "extend", `-size=${size}`, volume.id]],
        openstack: [["--os-volume-api-version=3.42", "volume", "set", `--size=${size}`, volume.id]],
      };
    },
  });

export const askSnapshot = (volume: Volume) =>
  ask({
    title: `Take a snapshot of ${nameOf(volume)}`,
    verb: "Take",
    body: (
      <Input
        label="Name"
        name="name"
        defaultValue={`${volume.name || "volume"}-${new Date().toLocaleDateString("sv")}`}
        hint={volume.status === "in-use" && "It lacks what the guest has not written yet."}
        maxLength={255}
        required
      />
    ),
    change: (values) => {
      const name = values.text("name");
      return {
        requests: [post(snapshotsPath, { snapshot: { name, volume_id: volume.id } })],
        kilonova: [["volume", "snapshot", "create", operands(volume.id, name)]],
        openstack: [["volume", "snapshot", "create", "--force", `--volume=${volume.id}`, operands(name)]],
      };
    },
  });

export const askRemove = (volume: Volume) =>
  askDelete(
    `the volume ${nameOf(volume)}`,
    deletion(volumesPath, volume.id, "volume"),
    `Its ${gibibytes(volume.size_gib)} of data are lost.`,
    <Uses kind="volume" id={volume.id} />,
  );

export const askRemoveSnapshot = (snapshot: Snapshot) =>
  askDelete(
    `the snapshot ${nameOf(snapshot)}`,
    deletion(snapshotsPath, snapshot.id, "volume snapshot"),
    "This cannot be undone.",
    <Uses kind="volume-snapshot" id={snapshot.id} />,
  );
