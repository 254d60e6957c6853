// Requests to the APIs. The server takes the token from a cookie that no script can read.
import { signal } from "@preact/signals";

export const ownRoot = "/ui/api";

/** The region that this tab shows, if that is not the server's own. It is set before the first page. */
export const elsewhere = signal<{ name: string; url: string } | undefined>(undefined);

export const apiRoot = () => (elsewhere.peek() ? `${ownRoot}/@${elsewhere.peek()?.name}` : ownRoot);

export interface ApiRequest {
  method: "GET" | "POST" | "PUT" | "PATCH" | "DELETE";
  /** As in the manual: /v1/instances, /compute/v2.1/servers. */
  path: string;
  body?: unknown;
  /** Replaces the service's usual microversion. */
  version?: string;
  signal?: AbortSignal;
  /** A 401 may mean a wrong password in the body, so it does not end the session. */
  checksPassword?: boolean;
}

/** The API's own sentence, with the id by which an operator finds the request in the logs. */
export class ApiError extends Error {
  constructor(
    message: string,
    readonly status: number,
    readonly requestId = "",
    readonly body?: unknown,
  ) {
    super(message);
  }
}

/** Set when the server has refused the login. */
export const expired = signal(false);

const microversions: Record<string, string> = { compute: "2.96", volume: "3.71" };

export function headersOf({ method, path, body, version }: ApiRequest): Record<string, string> {
  const headers: Record<string, string> = {};
  const service = path.split("/")[1] ?? "";
  if (microversions[service]) headers["OpenStack-API-Version"] = `${service} ${version ?? microversions[service]}`;
  if (body !== undefined) {
    const patch = service === "image" && method === "PATCH";
    headers["Content-Type"] = patch ? "application/openstack-images-v2.1-json-patch" : "application/json";
  }
  return headers;
}

/** Finds the message in the error of any service. Each wraps it in another key, and Glance sends plain text. */
function messageIn(value: unknown): string {
  if (typeof value !== "object" || value === null) return "";
  if ("message" in value && typeof value.message === "string") {
    return value.message.replace(/(<br \/>|\s)+$/, ""); // Glance ends it with HTML
  }
  return Object.values(value).map(messageIn).find(Boolean) ?? "";
}

export function errorOf(status: number, text: string, requestId: string | null): ApiError {
  let body: unknown;
  try {
    body = JSON.parse(text);
  } catch {
    body = { message: text.startsWith("<") ? "" : text.trim() };
  }
  return new ApiError(messageIn(body) || `The server answered with status ${status}.`, status, requestId ?? "", body);
}

export const unreachable = () => new ApiError("The server cannot be reached.", 0);

/** Sends a request, and throws an ApiError unless it succeeds. */
export async function respond(request: ApiRequest, root = apiRoot()): Promise<Response> {
  const { method, path, body, signal } = request;
  const options = { method, signal, headers: { Accept: "application/json", ...headersOf(request) } };
  const response = await fetch(root + path, { ...options, body: JSON.stringify(body) }).catch((error: unknown) => {
    throw signal?.aborted ? error : unreachable();
  });
  if (response.ok) return response;
  if (response.status === 401 && root.startsWith(ownRoot) && !request.checksPassword) expired.value = true;
  throw errorOf(response.status, await response.text(), response.headers.get("X-Openstack-Request-Id"));
}

export async function send<T = unknown>(request: ApiRequest, root = apiRoot()): Promise<T> {
  const text = await (await respond(request, root)).text();
  return (text ? JSON.parse(text) : undefined) as T;
}

export const get = <T>(path: string) => send<T>({ method: "GET", path });

/** Returns a query with its question mark, without the empty values. */
export function query(values: Record<string, string | number | boolean | undefined>): string {
  const given = Object.entries(values).filter(([, value]) => value !== undefined && value !== "" && value !== false);
  return given.length ? `?${new URLSearchParams(given.map(([name, value]) => [name, String(value)]))}` : "";
}

type Link = { rel: string; href: string };

/** Returns the items under a key from all pages of a list, in any API. */
export async function list<T>(path: string, key: string): Promise<T[]> {
  const all: T[] = [];
  for (let next = path; ;) {
    const page = await get<Record<string, unknown>>(next);
    const items = page[key] as T[];
    all.push(...items);
    const link = (page[`${key}_links`] as Link[] | undefined)?.find(({ rel }) => rel === "next")?.href ?? page.next;
    if (typeof link !== "string" || !link || items.length === 0) return all;
    next = path.split("?")[0] + new URL(link, location.origin).search;
  }
}
