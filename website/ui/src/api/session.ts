// Who is logged in, and what the policy lets them do.
import { signal } from "@preact/signals";
import { expired, get, send } from "./http";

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
  services: Record<"identity" | "image" | "network" | "volume", boolean>;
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

function begin(next: Session | null) {
  tabs.postMessage(identityOf(next));
  if (session.value && identityOf(next) !== identityOf(session.value)) {
    location.assign(location.pathname.split("/", 3).join("/")); // the list, since its items are others
    return;
  }
  session.value = next;
  expired.value = false;
  get<{ rules: Record<string, boolean> }>("/v1/policy/allowed").then(
    (answer) => {
      rules.value = answer.rules;
    },
    () => {},
  );
}

export const resume = async () => begin(await get<Session>("/session"));

export const logIn = async (body: Credentials) =>
  begin(await send<Session>({ method: "POST", path: "/session", body }, "/ui"));

export const changeProject = async (id: string) =>
  begin(await send<Session>({ method: "PUT", path: "/session", body: { project_id: id } }));

export async function logOut() {
  await send({ method: "DELETE", path: "/session" });
  begin(null);
}
