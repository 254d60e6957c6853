// An upload that fails or is cancelled takes its image with it.

import { signal } from "@preact/signals";
import { changesMade } from "../../api/change";
import { apiRoot, query } from "../../api/http";
import { image } from "../../api/openstack";
import { orDelete } from "../../api/rest";
import type { Named } from "../../api/session";
import { putFile, uploading } from "../../api/upload";
import { post } from "../../shell/notes";
import { messageOf } from "../../widgets/page";

export interface Upload {
  percent: number;
  cancel: () => void;
}

/** By the ids of their images. */
export const uploads = signal<Record<string, Upload>>({});

addEventListener("pagehide", () => {
  for (const id of Object.keys(uploads.value)) {
    void fetch(`${apiRoot()}${image}/images/${id}`, { method: "DELETE", keepalive: true });
  }
});

/** Sends the data of a new image, and reports the end in the bar at the bottom. */
export async function upload({ id, name }: Named, file: File, unpack: boolean) {
  const stop = new AbortController();
  const onProgress = (percent: number) => {
    if (uploads.value[id]?.percent === percent) return;
    uploads.value = { ...uploads.value, [id]: { percent, cancel: () => stop.abort() } };
    post({ id, tone: "busy", text: uploading(name, percent), needsSession: true });
  };
  const path = unpack ? `/v1/images/${id}/file${query({ name: file.name })}` : `${image}/images/${id}/file`;
  const headers = { "Content-Type": "application/octet-stream" };
  try {
    await orDelete(`${image}/images/${id}`, () => putFile({ path, file, headers, signal: stop.signal, onProgress }));
    post({ id, tone: "good", text: `${name}: uploaded` });
  } catch (error) {
    if (stop.signal.aborted) post({ id, tone: "off", text: `${name}: upload cancelled` });
    else post({ id, tone: "bad", text: `${name}: upload failed. ${messageOf(error)}` });
  }
  const { [id]: _, ...others } = uploads.value;
  uploads.value = others;
  changesMade.value++;
}
