// Who is logged in, and what the policy lets them do.
import { signal } from "@preact/signals";
import { elsewhere, expired, get, ownRoot, send } from "./http";

export interface Named {
  id: string;
  name: string;
}

export interface Session {
  user: Named;
  project: Named | null;
  projects: Named[];
  roles: string[];
  admin: boolean;
  region: string;
  expires_at: string;
  auth_url: string;
  version: string;
  services: Record<"identity" | "image" | "network" | "volume" | "objects", boolean>;
  other_regions?: { name: string; url: string; services: Session["services"] }[];
}

export type Credentials = Record<string, string>;

/** null without a login. */
export const session = signal<Session | null>(null);

/** The session, for the code that runs only after a login. */
export const me = () => session.value as Session;
export const projectId = () => me().project?.id ?? "";

const rules = signal<Record<string, boolean>>({});

/** Says why the user may not do what a rule guards, or "". The server decides in any case. */
export const forbidden = (rule?: string) =>
  rule && rules.value[rule] === false ? `Your roles do not pass the rule ${rule}.` : "";

// All tabs share the cookie, so they follow when one changes the user or the project.
const tabs = new BroadcastChannel("kilonova-session");
const identityOf = (s: Session | null) => (s ? `${s.user.id}/${s.project?.id}` : "");

tabs.onmessage = ({ data }: MessageEvent<string>) => {
  if (data !== identityOf(session.value)) location.reload();
  else expired.value = false;
};

/** The names of all regions. */
export const regions = signal<string[]>([]);

/** Each tab keeps its region, and a new one begins with the last choice. */
export function changeRegion(name: string) {
  for (const storage of [sessionStorage, localStorage]) storage.setItem("region", name);
  location.assign(location.pathname.split("/", 3).join("/"));
}

/** Returns the session with the region that this tab has chosen. */
function inRegion(own: Session): Session {
  const others = own.other_regions ?? [];
  const wanted = sessionStorage.getItem("region") ?? localStorage.getItem("region");
  const other = others.find(({ name }) => name === wanted);
  regions.value = [own.region, ...others.map(({ name }) => name)].sort();
  elsewhere.value = other;
  sessionStorage.setItem("region", other?.name ?? own.region);
  return other ? { ...own, region: other.name, services: other.services } : own;
}

function begin(next: Session | null) {
  tabs.postMessage(identityOf(next));
  if (session.value && identityOf(next) !== identityOf(session.value)) {
    location.assign(location.pathname.split("/", 3).join("/")); // the list, since its items are others
    return;
  }
  session.value = next && inRegion(next);
  expired.value = false;
  get<{ rules: Record<string, boolean> }>("/v1/policy/allowed").then(
    (answer) => {
      rules.value = answer.rules;
    },
    () => {},
  );
}

export const resume = async () => begin(await send<Session>({ method: "GET", path: "/session" }, ownRoot));

export const logIn = async (body: Credentials) =>
  begin(await send<Session>({ method: "POST", path: "/session", body }, "/ui"));

export const changeProject = async (id: string) =>
  begin(await send<Session>({ method: "PUT", path: "/session", body: { project_id: id } }, ownRoot));

export async function logOut() {
  await send({ method: "DELETE", path: "/session" }, ownRoot);
  begin(null);
}
