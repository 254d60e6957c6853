import { type Change, operands, option } from "../../api/change";
import { list, send } from "../../api/http";
import { type Image, image } from "../../api/openstack";
import { orDelete, post } from "../../api/rest";
import { forbidden } from "../../api/session";
import type { Distribution } from "../../api/types";
import { gibibytes, mebibytes } from "../../format";
import { ask } from "../../widgets/dialog";
import { Check, Input, type Option, Select, type Values } from "../../widgets/field";
import { formatOf, formatOfName, formats } from "./format";
import { upload } from "./upload";

const path = `${image}/images`;

/** The format of an upload whose disk the server unpacks and identifies. */
const packed = { id: "packed", name: "compressed, or in an archive" };
const packedSuffix = /(\.(gz|xz|bz2|zst|tar|tgz|ova))+$/i;
const noZip = "The servers do not unpack zip. Extract the disk first, or use kilonova image create.";

type Typed = { currentTarget: HTMLInputElement };

/** Fills in the format, and the name unless the user has typed one. */
function suggest({ form }: HTMLInputElement, fileName: string, format?: string) {
  if (!form) return;
  const name = form.elements.namedItem("name") as HTMLInputElement;
  if (name.value === (name.dataset.suggested ?? "")) {
    name.dataset.suggested = fileName.replace(packedSuffix, "").replace(/\.[a-z]\w*$/i, "");
    name.value = name.dataset.suggested;
  }
  if (format) (form.elements.namedItem("format") as HTMLSelectElement).value = format;
  form.dispatchEvent(new Event("input"));
}

async function chooseFile({ currentTarget: input }: Typed) {
  const file = input.files?.[0];
  if (!file) return;
  const format = await formatOf(file);
  const mistake = format === "zip" ? noZip : "";
  input.setCustomValidity(file.size === 0 ? "This file is empty." : mistake);
  if (input.reportValidity()) suggest(input, file.name, formats.includes(format) ? format : packed.id);
}

const fileNameOf = (url: string) => url.split(/[?#]/)[0]?.split("/").at(-1) ?? "";

function typeURL({ currentTarget: input }: Typed) {
  const fileName = fileNameOf(input.value);
  input.setCustomValidity(/\.zip$/i.test(fileName) ? noZip : "");
  const format = /\.ova$/i.test(fileName) ? "vmdk" : formatOfName(fileName.replace(packedSuffix, ""));
  suggest(input, fileName, format);
}

const Details = ({ options = formats }: { options?: Option[] }) => (
  <>
    <div class="pair">
      <Input label="Name" name="name" maxLength={255} required />
      <Select label="Format" name="format" options={options} />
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
function creation(values: Values, source: string, openstackFlags: string[], kilonovaFlags: string[] = []): Change {
  const name = values.text("name");
  const format = values.text("format") === packed.id ? undefined : values.text("format");
  const [min_ram, min_disk] = [values.number("ram"), values.number("disk")];
  const flags = (dash: string) => [
    ...option(`${dash}disk-format`, format),
    ...option(`${dash}min-ram`, min_ram),
    ...option(`${dash}min-disk`, min_disk),
  ];
  return {
    requests: [
      post(path, { name, disk_format: format, container_format: "bare", visibility: "private", min_ram, min_disk }),
    ],
    kilonova: [["image", "create", flags("-"), kilonovaFlags, operands(name, source)]],
    openstack: format ? [["image", "create", "--private", flags("--"), openstackFlags, operands(name)]] : undefined,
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
          hint="A disk, also with gzip, xz, bzip2 or zstd, or in a tar or OVA. Keep this tab open until the upload has ended."
          onChange={chooseFile}
          required
        />
        <Details options={[...formats, packed]} />
      </>
    ),
    change: (values) => {
      const [file] = values.files("file");
      const source = `./${file?.name ?? "FILE"}`;
      return {
        ...creation(values, source, [`--file=${source}`]),
        follow: async ([created]) => void (file && upload(created as Image, file, values.text("format") === packed.id)),
      };
    },
  });

/** Returns the URL with which web-download unpacks and verifies a file. */
const unpacking = (url: string, checksum: string) =>
  `${url.split("#")[0]}#unpack${checksum && `&checksum=${encodeURIComponent(checksum)}`}`;

const importFrom =
  (uri: string) =>
  ([created]: unknown[]) => {
    const own = `${path}/${(created as Image).id}`;
    return orDelete(own, () => send(post(`${own}/import`, { method: { name: "web-download", uri } })));
  };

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
          hint="A server downloads and unpacks it, so you can close this tab."
          onInput={typeURL}
          required
        />
        <Input
          label="Checksum"
          name="checksum"
          hint="Optional: the sum of the download, or the URL of a list such as SHA256SUMS."
        />
        <Details />
      </>
    ),
    change: (values) => {
      const url = values.text("url");
      const checksum = values.text("checksum").trim();
      const uri = checksum || packedSuffix.test(fileNameOf(url)) ? unpacking(url, checksum) : url;
      const change = creation(values, url, [], option("-checksum", checksum));
      const download = ["image", "import", "--method=web-download", `--uri=${uri}`, operands(values.text("name"))];
      return { ...change, openstack: [...(change.openstack ?? []), download], follow: importFrom(uri) };
    },
  });

function fetching(values: Values, chosen?: Distribution): Change {
  if (!chosen) return { requests: [] };
  const name = values.text("name") || chosen.name;
  const mirror = values.text("mirror");
  const at = (url: string) => (mirror || chosen.root).replace(/\/+$/, "") + url.slice(chosen.root.length);
  const record = {
    ...chosen.properties,
    name,
    disk_format: chosen.disk_format,
    container_format: "bare",
    visibility: values.checked("public") ? "public" : "private",
    min_ram: chosen.min_ram_mib,
    min_disk: chosen.min_disk_gib,
  };
  return {
    requests: [post(path, record)],
    follow: importFrom(unpacking(at(chosen.url), at(chosen.sums_url))),
    kilonova: [
      [
        "image",
        "create",
        option("-mirror", mirror),
        values.checked("public") && "-public",
        name === chosen.name ? name : operands(name, chosen.name),
      ],
    ],
  };
}

const needsOf = ({ min_ram_mib, min_disk_gib, properties }: Distribution) =>
  `Instances need a key, ${mebibytes(min_ram_mib)} of memory and ${gibibytes(min_disk_gib)} of disk. Log in as ${properties.os_admin_user}.`;

export async function askDistribution() {
  const all = await list<Distribution>("/v1/distributions", "distributions");
  const chosenIn = (values: Values) => all.find(({ name }) => name === values.text("distribution"));
  ask({
    title: "Add a distribution",
    verb: "Add",
    body: (values) => {
      const chosen = chosenIn(values);
      return (
        <>
          <p>A server downloads its newest cloud image for x86-64, and compares the checksum.</p>
          <Select
            label="Distribution"
            name="distribution"
            options={all.map(({ name }) => name)}
            hint={chosen && needsOf(chosen)}
          />
          <Input label="Name" name="name" maxLength={255} placeholder={chosen?.name} />
          <Input label="Mirror" name="mirror" type="url" placeholder={chosen?.root} />
          {!forbidden("publicize_image") && <Check label="Let all projects use it" name="public" />}
        </>
      );
    },
    change: (values) => fetching(values, chosenIn(values)),
  });
}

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
