// A tab's end of the event stream.
import { signal } from "@preact/signals";
import { apiRoot, expired } from "../api/http";
import type { Session } from "../api/session";
import type { Hello } from "../worker";
import { follow, type Message } from "./stream";

/** Since when the stream is lost, in milliseconds; 0 while it is open, and undefined before the first attempt ends. */
export const lostSince = signal<number>();

const listeners = new Set<(message: Message) => void>();

/** Calls a function with each message, until the returned one is called. */
export function listen(listener: (message: Message) => void): () => void {
  listeners.add(listener);
  return () => listeners.delete(listener);
}

function receive(message: Message) {
  if (message.type === "open") {
    lostSince.value = 0;
    expired.value = false; // the worker may have repeated a refusal from before a login
  }
  if (message.type === "lost") {
    lostSince.value = message.since;
    if (message.unauthorized) expired.value = true;
  }
  for (const listener of listeners) listener(message);
}

declare const trustedTypes:
  | { createPolicy(name: string, rules: { createScriptURL(): string }): { createScriptURL(input: ""): string } }
  | undefined;

function workerUrl(): string {
  const createScriptURL = () => "/ui/worker.js";
  if (typeof trustedTypes === "undefined") return createScriptURL();
  return trustedTypes.createPolicy("kilonova", { createScriptURL }).createScriptURL("");
}

export function connect({ admin, user, project, region, version }: Session) {
  const url = `${apiRoot()}/v1/event/stream?view=row&every=250ms${admin ? "&all_projects=true" : ""}`;
  if (typeof SharedWorker === "undefined") {
    followWhileVisible(url);
    return;
  }
  const { port } = new SharedWorker(workerUrl(), { name: `${version} ${region}`, type: "module" });
  const hello: Hello = { url, owner: `${user.id}/${project?.id}/${admin}` };
  port.onmessage = ({ data }: MessageEvent<Message>) => receive(data);
  port.postMessage(hello);
  addEventListener("pagehide", () => port.postMessage(null));
  addEventListener("pageshow", ({ persisted }) => persisted && port.postMessage(hello));
}

function followWhileVisible(url: string) {
  let stop: AbortController | undefined;
  const adapt = () => {
    stop?.abort();
    stop = new AbortController();
    if (!document.hidden) void follow(url, receive, stop.signal);
  };
  document.addEventListener("visibilitychange", adapt);
  adapt();
}
