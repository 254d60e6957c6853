// The objects of a bucket, as folders. The server pages and filters them.
import { changesMade } from "../../api/change";
import { ApiError, apiRoot, get, query } from "../../api/http";
import type { BucketObject, BucketPage as Listing } from "../../api/types";
import { putFile, uploading } from "../../api/upload";
import { bytes, counted, date } from "../../format";
import { useLoad } from "../../live/load";
import { href, parameter, setParameter } from "../../router";
import { post, report } from "../../shell/notes";
import { Button } from "../../widgets/button";
import { ask, askDelete } from "../../widgets/dialog";
import { Check, Input, type Values } from "../../widgets/field";
import { Await, Empty, messageOf, Page } from "../../widgets/page";
import { Filter, NoMatch, Table } from "../../widgets/table";

export const bucketPath = (name: string) => `/v1/buckets/${encodeURIComponent(name)}`;
const objectPath = (bucket: string, key: string, version?: string) =>
  `${bucketPath(bucket)}/object${query({ key, version })}`;
const folderHref = (bucket: string, folder: string) =>
  href("buckets", bucket) + query({ folder, versions: parameter("versions") });

type Selection = { prefix?: string; marker?: string; versions?: boolean; version_marker?: string };

export const readFolder = (bucket: string, selection: Selection) =>
  get<Listing>(`${bucketPath(bucket)}/objects${query(selection)}`);

/** The most that one request can store. */
const maxBytes = 5 * 2 ** 30;

/** Sends the files one by one, and goes on after a failure. */
async function uploadAll(bucket: string, values: Values) {
  const files = values.files("files");
  const folder = values.text("folder").replace(/[^/]$/, "$&/");
  const id = `upload ${bucket} ${Date.now()}`;
  const stop = new AbortController();
  const cancel = () => stop.abort();
  let stored = 0;
  for (const file of files) {
    const headers: Record<string, string> = { "Content-Type": file.type || "application/octet-stream" };
    if (!values.checked("replace")) headers["If-None-Match"] = "*";
    const onProgress = (percent: number) =>
      post({ id, tone: "busy", text: uploading(file.name, percent), needsSession: true, cancel });
    try {
      if (file.size > maxBytes) throw new Error(`Above ${bytes(maxBytes)}, use a client of S3.`);
      await putFile({ path: objectPath(bucket, folder + file.name), file, headers, signal: stop.signal, onProgress });
      stored++;
      changesMade.value++;
    } catch (error) {
      if (stop.signal.aborted) break;
      const exists = error instanceof ApiError && error.status === 412;
      report(`${file.name}: upload failed. ${exists ? "An object has this name already." : messageOf(error)}`);
    }
  }
  const text = `${bucket}: ${stored} of ${counted(files.length, "file")} uploaded`;
  post({ id, tone: stored === files.length ? "good" : "off", text });
}

const askUpload = (bucket: string, folder: string) =>
  ask({
    title: `Upload to ${bucket}`,
    verb: "Upload",
    body: (
      <>
        <Input
          label="Files"
          name="files"
          type="file"
          hint="Keep this tab open until the upload has ended."
          multiple
          required
        />
        <Input label="Folder" name="folder" defaultValue={folder} hint="It need not exist." />
        <Check label="Replace objects of the same name" name="replace" />
      </>
    ),
    change: (values) => ({ requests: [], follow: async () => void uploadAll(bucket, values) }),
  });

/** Says what a deletion does, if that is more than to destroy data. */
function consequence(object: BucketObject, version?: string, versioning?: string) {
  if (version) return object.superseded ? undefined : "This cannot be undone. The version before it becomes current.";
  if (versioning === "Enabled") return "Its versions stay, and count in the quota.";
  return versioning && "Its version null is deleted for good. Other versions stay, and count in the quota.";
}

const remove = (bucket: string, object: BucketObject, version?: string, versioning?: string) =>
  askDelete(
    version ? `the version ${version} of ${object.key}` : `the object ${object.key}`,
    { requests: [{ method: "DELETE", path: objectPath(bucket, object.key, version) }] },
    consequence(object, version, versioning),
  );

type Place = { bucket: string; folder: string };

function Trail({ bucket, folder }: Place) {
  const parts = [...folder.matchAll(/([^/]*)\//g)];
  return (
    <nav class="trail" aria-label="Folders">
      <a href={href("buckets")}>All buckets</a>
      <a href={folderHref(bucket, "")}>{bucket}</a>
      {parts.map(({ 0: part, 1: name, index }) => (
        <a key={index} href={folderHref(bucket, folder.slice(0, index) + part)}>
          {name || "(no name)"}
        </a>
      ))}
    </nav>
  );
}

/** A folder has no object. */
type Row = { id: string; object?: BucketObject };

function Objects({ bucket, folder, listing: { folders, objects, versioning } }: Place & { listing: Listing }) {
  // Some clients store an empty object under the name of a folder.
  const nameOf = (key: string) => key.slice(folder.length) || "(this folder)";
  const versions = parameter("versions") !== "";
  const versionOf = (object: BucketObject) => (versions ? object.version : undefined);
  const link = ({ id, object }: Row) => {
    if (!object) return <a href={folderHref(bucket, id)}>{nameOf(id)}</a>;
    if (object.delete_marker) return nameOf(id);
    return (
      <a href={apiRoot() + objectPath(bucket, id, versionOf(object))} download={nameOf(id)}>
        {nameOf(id)}
      </a>
    );
  };
  const Version = ({ object }: Row) => object && `${object.version ?? ""}${object.superseded ? "" : " (latest)"}`;
  return (
    <Table<Row>
      label="Objects"
      rows={[...folders.map((id) => ({ id })), ...objects.map((object) => ({ id: object.key, object }))]}
      keyOf={({ id, object }) => `${object?.version} ${id}`}
      empty={parameter("q") ? <NoMatch /> : <Empty text="No objects here." />}
      columns={{
        Name: link,
        ...(versions && { Version }),
        Size: ({ object }) => object && (object.delete_marker ? "delete marker" : bytes(object.size)),
        Changed: ({ object }) => object && date(object.modified_at),
        Actions: ({ id, object }) =>
          object && (
            <Button
              rule="s3:write"
              label={`Delete ${nameOf(id)}${versions ? `, version ${object.version}` : ""}`}
              onClick={() => remove(bucket, object, versionOf(object), versioning)}
            >
              Delete…
            </Button>
          ),
      }}
    />
  );
}

export function BucketPage({ bucket }: { bucket: string }) {
  const folder = parameter("folder");
  const prefix = folder + parameter("q");
  const after = parameter("after");
  const versions = parameter("versions") !== "";
  const selection = { prefix, marker: after, versions, version_marker: after && parameter("version") };
  const loaded = useLoad(() => readFolder(bucket, selection), [], Object.values(selection));
  const next = loaded.data?.marker;
  const turnTo = (key: string, version = "") => {
    setParameter("after", key);
    setParameter("version", version);
  };
  const toggleVersions = () => {
    turnTo("");
    setParameter("versions", versions ? "" : "all");
  };
  const tools = (
    <>
      <Filter hint="Name begins with" resets="after" />
      {loaded.data?.versioning && <Button onClick={toggleVersions}>{versions ? "Hide" : "Show"} versions</Button>}
      <Button look="primary" rule="s3:write" onClick={() => askUpload(bucket, folder)}>
        Upload files
      </Button>
    </>
  );
  return (
    <Page title={bucket} tools={tools}>
      <Trail bucket={bucket} folder={folder} />
      <Await {...loaded}>{(listing) => <Objects bucket={bucket} folder={folder} listing={listing} />}</Await>
      <div class="buttons">
        {after && <Button onClick={() => turnTo("")}>First page</Button>}
        {next && <Button onClick={() => turnTo(next, loaded.data?.version_marker)}>Next page</Button>}
      </div>
    </Page>
  );
}
