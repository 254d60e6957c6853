import { type Change, operands, option } from "../../api/change";
import { send } from "../../api/http";
import { type Image, image } from "../../api/openstack";
import { deletion, orDelete, post } from "../../api/rest";
import { forbidden } from "../../api/session";
import { ask, askDelete } from "../../widgets/dialog";
import { Input, Select, type Values } from "../../widgets/field";
import { Uses } from "../../widgets/inventory";
import { formatOf, formatOfName, formats } from "./format";
import { upload } from "./upload";

const path = `${image}/images`;

type Typed = { currentTarget: HTMLInputElement };

/** Fills in the format, and the name unless the user has typed one. */
function suggest({ form }: HTMLInputElement, fileName: string, format?: string) {
  if (!form) return;
  const name = form.elements.namedItem("name") as HTMLInputElement;
  if (name.value === (name.dataset.suggested ?? "")) {
    name.dataset.suggested = fileName.replace(/\.[a-z]\w*$/i, "");
    name.value = name.dataset.suggested;
  }
  if (format) (form.elements.namedItem("format") as HTMLSelectElement).value = format;
  form.dispatchEvent(new Event("input"));
}

async function chooseFile({ currentTarget: input }: Typed) {
  const file = input.files?.[0];
  if (!file) return;
  const format = await formatOf(file);
  const packed = !formats.includes(format);
  const mistake = packed ? `This file is packed with ${format}. Unpack it first.` : "";
  input.setCustomValidity(file.size === 0 ? "This file is empty." : mistake);
  if (input.reportValidity()) suggest(input, file.name, format);
}

function typeURL({ currentTarget: input }: Typed) {
  const fileName = input.value.split(/[?#]/)[0]?.split("/").at(-1) ?? "";
  const packed = /\.(gz|xz|bz2|zst|zip|tar)$/i.test(fileName);
  input.setCustomValidity(packed ? "The servers unpack nothing. Use the URL of the disk itself." : "");
  suggest(input, fileName, formatOfName(fileName));
}

const Details = () => (
  <>
    <div class="pair">
      <Input label="Name" name="name" maxLength={255} required />
      <Select label="Format" name="format" options={formats} />
    </div>
    <details>
      <summary>What it needs of a flavor</summary>
      <div class="pair">
        <Input label="Memory in MiB" name="ram" type="number" min={0} placeholder="Any" />
        <Input label="Disk in GiB" name="disk" type="number" min={0} placeholder="Any" />
      </div>
    </details>
  </>
);

/** Creates the record of an image. source is the file or URL for the commands. */
function creation(values: Values, source: string, openstackFlags: string[]): Change {
  const name = values.text("name");
  const [disk_format, min_ram, min_disk] = [values.text("format"), values.number("ram"), values.number("disk")];
  const flags = (dash: string) => [
    `${dash}disk-format=${disk_format}`,
    ...option(`${dash}min-ram`, min_ram),
    ...option(`${dash}min-disk`, min_disk),
  ];
  return {
    requests: [post(path, { name, disk_format, container_format: "bare", visibility: "private", min_ram, min_disk })],
    kilonova: [["image", "create", flags("-"), operands(name, source)]],
    openstack: [["image", "create", "--private", flags("--"), openstackFlags, operands(name)]],
  };
}

export const askUpload = () =>
  ask({
    title: "Upload an image",
    verb: "Upload",
    body: (
      <>
        <Input
          label="File"
          name="file"
          type="file"
          hint="Keep this tab open until the upload has ended."
          onChange={chooseFile}
          required
        />
        <Details />
      </>
    ),
    change: (values) => {
      const file = values.file("file");
      const source = `./${file?.name ?? "FILE"}`;
      return {
        ...creation(values, source, [`--file=${source}`]),
        follow: async ([created]) => void (file && upload(created as Image, file)),
      };
    },
  });

export const askImport = () =>
  ask({
    title: "Import an image",
    verb: "Import",
    body: (
      <>
        <Input
          label="URL"
          name="url"
          type="url"
          placeholder="https://example.org/debian.qcow2"
          hint="A server downloads it, so you can close this tab."
          onInput={typeURL}
          required
        />
        <Details />
      </>
    ),
    change: (values) => {
      const uri = values.text("url");
      const change = creation(values, uri, []);
      const download = ["image", "import", "--method=web-download", `--uri=${uri}`, operands(values.text("name"))];
      return {
        ...change,
        openstack: [...(change.openstack ?? []), download],
        follow: ([created]) => {
          const own = `${path}/${(created as Image).id}`;
          return orDelete(own, () => send(post(`${own}/import`, { method: { name: "web-download", uri } })));
        },
      };
    },
  });

const visibilities = [
  { id: "private", name: "Private: only its project" },
  { id: "shared", name: "Shared: also the projects that are its members" },
  { id: "community", name: "Community: every project that knows its id", rule: "communitize_image" },
  { id: "public", name: "Public: every project", rule: "publicize_image" },
];

export const askVisibility = ({ id, name, visibility }: Image) =>
  ask({
    title: `Who may use ${name || id}?`,
    verb: "Save",
    body: (
      <Select
        label="Visibility"
        name="visibility"
        initial={visibility}
        options={visibilities.filter((choice) => choice.id === visibility || !forbidden(choice.rule))}
      />
    ),
    change: (values) => {
      const value = values.text("visibility");
      return {
        requests: [{ method: "PATCH", path: `${path}/${id}`, body: [{ op: "replace", path: "/visibility", value }] }],
        openstack: [["image", "set", `--${value}`, id]],
      };
    },
  });

export const askRemove = ({ id, name }: Image) =>
  askDelete(
    `the image ${name || id}`,
    deletion(path, id, "image"),
    "Its data is lost. Instances that were made from it keep running.",
    <Uses kind="image" id={id} />,
  );
