// Uploads go on while the user visits other pages. One that fails or is cancelled takes its image with it.
import { signal } from "@preact/signals";
import { changesMade } from "../../api/change";
import { apiRoot, errorOf, expired, unreachable } from "../../api/http";
import { image } from "../../api/openstack";
import { orDelete } from "../../api/rest";
import type { Named } from "../../api/session";
import { post } from "../../shell/notes";
import { messageOf } from "../../widgets/page";

export interface Upload {
  percent: number;
  cancel: () => void;
}

/** By the ids of their images. */
export const uploads = signal<Record<string, Upload>>({});

const cancelled = new Error("cancelled");

addEventListener("beforeunload", (event) => {
  if (Object.keys(uploads.value).length > 0) event.preventDefault();
});

addEventListener("pagehide", () => {
  for (const id of Object.keys(uploads.value)) {
    void fetch(`${apiRoot()}${image}/images/${id}`, { method: "DELETE", keepalive: true });
  }
});

/** Uses XMLHttpRequest, because fetch reports no progress of a request's body. */
function transfer({ id, name }: Named, file: File) {
  const request = new XMLHttpRequest();
  const advance = (percent: number) => {
    if (uploads.value[id]?.percent === percent) return;
    uploads.value = { ...uploads.value, [id]: { percent, cancel: () => request.abort() } };
    // A screen reader speaks every change of a note.
    const done = percent < 10 ? "" : `, past ${percent - (percent % 10)} %`;
    post({ id, tone: "busy", text: `${name}: uploading${done}`, needsSession: true });
  };
  return new Promise<void>((resolve, reject) => {
    request.upload.onprogress = ({ loaded }) => advance(Math.floor((100 * loaded) / file.size));
    request.onabort = () => reject(cancelled);
    request.onerror = () => reject(unreachable());
    request.onload = () => {
      if (request.status === 401) expired.value = true;
      if (request.status < 300) resolve();
      else reject(errorOf(request.status, request.responseText, request.getResponseHeader("X-Openstack-Request-Id")));
    };
    request.open("PUT", `${apiRoot()}${image}/images/${id}/file`);
    request.setRequestHeader("Content-Type", "application/octet-stream");
    request.setRequestHeader("Accept", "application/json");
    request.send(file);
    advance(0);
  });
}

/** Sends the data of a new image, and reports the end in the bar at the bottom. */
export async function upload(created: Named, file: File) {
  const { id, name } = created;
  try {
    await orDelete(`${image}/images/${id}`, () => transfer(created, file));
    post({ id, tone: "good", text: `${name}: uploaded` });
  } catch (error) {
    if (error === cancelled) post({ id, tone: "off", text: `${name}: upload cancelled` });
    else post({ id, tone: "bad", text: `${name}: upload failed. ${messageOf(error)}` });
  }
  const { [id]: _, ...others } = uploads.value;
  uploads.value = others;
  changesMade.value++;
}
