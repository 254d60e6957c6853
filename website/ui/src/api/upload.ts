// Uploads go on while the user visits other pages.
import { apiRoot, errorOf, expired, unreachable } from "./http";

interface Transfer {
  path: string;
  file: File;
  headers: Record<string, string>;
  signal: AbortSignal;
  onProgress: (percent: number) => void;
}

let running = 0;

addEventListener("beforeunload", (event) => {
  if (running > 0) event.preventDefault();
});

/** The text of a note, which changes seldom because a screen reader speaks every change. */
export const uploading = (name: string, percent: number) =>
  `${name}: uploading${percent < 10 ? "" : `, past ${percent - (percent % 10)} %`}`;

/** Uses XMLHttpRequest, because fetch reports no progress of a request's body. */
export function putFile({ path, file, headers, signal, onProgress }: Transfer) {
  const request = new XMLHttpRequest();
  running++;
  return new Promise<void>((resolve, reject) => {
    signal.onabort = () => request.abort();
    request.upload.onprogress = ({ loaded }) => onProgress(Math.floor((100 * loaded) / (file.size || 1)));
    request.onabort = () => reject(signal.reason);
    request.onerror = () => reject(unreachable());
    request.onload = () => {
      if (request.status === 401) expired.value = true;
      if (request.status < 300) resolve();
      else reject(errorOf(request.status, request.responseText, request.getResponseHeader("X-Openstack-Request-Id")));
    };
    request.open("PUT", apiRoot() + path);
    request.setRequestHeader("Accept", "application/json");
    for (const [name, value] of Object.entries(headers)) request.setRequestHeader(name, value);
    request.send(file);
    onProgress(0);
  }).finally(() => running--);
}
