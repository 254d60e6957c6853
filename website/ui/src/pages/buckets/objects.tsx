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
const objectPath = (bucket: string, key: string) => `${bucketPath(bucket)}/object${query({ key })}`;
const folderHref = (bucket: string, folder: string) => href("buckets", bucket) + query({ folder });

export const readFolder = (bucket: string, prefix = "", marker = "") =>
  get<Listing>(`${bucketPath(bucket)}/objects${query({ prefix, marker })}`);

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

const remove = (bucket: string, key: string) =>
  askDelete(`the object ${key}`, { requests: [{ method: "DELETE", path: objectPath(bucket, key) }] });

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

function Objects({ bucket, folder, listing: { folders, objects } }: Place & { listing: Listing }) {
  // Some clients store an empty object under the name of a folder.
  const nameOf = (key: string) => key.slice(folder.length) || "(this folder)";
  return (
    <Table<Row>
      label="Objects"
      rows={[...folders.map((id) => ({ id })), ...objects.map((object) => ({ id: object.key, object }))]}
      empty={parameter("q") ? <NoMatch /> : <Empty text="No objects here." />}
      columns={{
        Name: ({ id, object }) =>
          object ? (
            <a href={apiRoot() + objectPath(bucket, id)} download={nameOf(id)}>
              {nameOf(id)}
            </a>
          ) : (
            <a href={folderHref(bucket, id)}>{nameOf(id)}</a>
          ),
        Size: ({ object }) => object && bytes(object.size),
        Changed: ({ object }) => object && date(object.modified_at),
        Actions: ({ id, object }) =>
          object && (
            <Button rule="s3:write" label={`Delete ${nameOf(id)}`} onClick={() => remove(bucket, id)}>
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
  const loaded = useLoad(() => readFolder(bucket, prefix, after), [], [prefix, after]);
  const next = loaded.data?.marker;
  const tools = (
    <>
      <Filter hint="Name begins with" resets="after" />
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
        {after && <Button onClick={() => setParameter("after", "")}>First page</Button>}
        {next && <Button onClick={() => setParameter("after", next)}>Next page</Button>}
      </div>
    </Page>
  );
}
