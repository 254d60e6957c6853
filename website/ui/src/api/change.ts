// A change is what a button does. "Copy as" writes the same object as commands.
import { signal } from "@preact/signals";
import { type ApiRequest, elsewhere, headersOf, send } from "./http";
import { me, regions } from "./session";

/** The arguments of a command. false leaves one out, and a list is inserted. */
export type Words = (string | false | undefined | string[])[];

export interface Change {
  requests: ApiRequest[];
  /** Further steps that need the answers, such as the id of a new network. They have no form in curl. */
  follow?: (answers: unknown[]) => Promise<unknown>;
  kilonova?: Words[];
  openstack?: Words[];
  /** What those two commands read from standard input. */
  input?: string;
}

/** Counts this tab's changes, so that lists without events load again. */
export const changesMade = signal(0);

export const combine = (changes: Change[]): Change => ({
  requests: changes.flatMap((c) => c.requests),
  kilonova: changes.every((c) => c.kilonova) ? changes.flatMap((c) => c.kilonova ?? []) : undefined,
  openstack: changes.every((c) => c.openstack) ? changes.flatMap((c) => c.openstack ?? []) : undefined,
});

/** Sends the requests in their order, up to the first failure, and returns the answers. */
export async function perform(change: Change): Promise<unknown[]> {
  try {
    const answers: unknown[] = [];
    for (const request of change.requests) answers.push(await send(request));
    await change.follow?.(answers);
    return answers;
  } finally {
    changesMade.value++;
  }
}

/** A flag with its value, or nothing for an empty value. */
export const option = (name: string, value: string | number | undefined) => (value ? [`${name}=${value}`] : []);

/** Names as the last arguments, after "--" if one looks like a flag. */
export const operands = (...names: string[]) => (names.some((name) => name.startsWith("-")) ? ["--", ...names] : names);

/** Quotes a word for a POSIX shell. */
export const quote = (word: string) => (/^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", `'\\''`)}'`);

function line(program: string, words: Words): string {
  const given = words.flat().filter((word) => typeof word === "string");
  return [program, ...given.map(quote)].join(" ");
}

function curl(request: ApiRequest): string {
  const headers = Object.entries(headersOf(request)).flatMap(([name, value]) => ["-H", `${name}: ${value}`]);
  const body = request.body !== undefined && ["--data-raw", JSON.stringify(request.body)];
  const trust = location.protocol === "https:" ? ` \${OS_CACERT:+--cacert "$OS_CACERT"}` : "";
  return line(`curl -fsS${trust} -H "X-Auth-Token: $OS_TOKEN"`, [
    ["-X", request.method],
    headers,
    body,
    (elsewhere.value?.url ?? location.origin) + request.path,
  ]);
}

/** Returns the change as a script for each program that can make it. */
export function scriptsOf(change: Change): Record<string, string> {
  const scripts: Record<string, string> = {};
  const pipe = change.input ? `printf %s ${quote(change.input)} | ` : "";
  for (const program of ["kilonova", "openstack"] as const) {
    const name = quote(me().region);
    const inRegion = { kilonova: `KILONOVA_REGION=${name} kilonova`, openstack: `openstack --os-region-name=${name}` };
    const start = regions.value.length > 1 ? inRegion[program] : program;
    if (change[program]) scripts[program] = change[program].map((words) => pipe + line(start, words)).join("\n");
  }
  if (!change.follow && change.requests.length > 0) {
    const login = `: "\${OS_TOKEN:=$(openstack token issue -f value -c id)}"`;
    scripts.curl = [login, ...change.requests.map(curl)].join("\n");
  }
  return scripts;
}
