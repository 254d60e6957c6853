// What can be done to instances, one or many.

import { type Change, combine, perform, type Words } from "../../api/change";
import { compute } from "../../api/openstack";
import { me, type Named } from "../../api/session";
import type { Instance, InstanceRow } from "../../api/types";
import { count, counted, words } from "../../format";
import { dismiss, type Note, post, report } from "../../shell/notes";
import { Button } from "../../widgets/button";
import { CopyAs } from "../../widgets/copy";
import { ask, closeDialog, tell } from "../../widgets/dialog";
import { Uses } from "../../widgets/inventory";
import { messageOf } from "../../widgets/page";
import { State } from "../../widgets/state";
import { Table } from "../../widgets/table";
import { Reach } from "./reach";

export type Target = Pick<InstanceRow, "id" | "name" | "project_id" | "state" | "task" | "locked" | "launched">;

export const targetOf = (instance: Instance): Target => ({
  ...instance,
  state: instance.vm_state,
  task: instance.task_state,
  launched: !!instance.launched_at,
});

type Hindrance = (target: Target) => string | false;

export const busy: Hindrance = ({ task }) => task && `Wait for the end of its task “${words(task)}”.`;
export const lockedOut: Hindrance = ({ locked }) => locked && !me().admin && "Unlock the instance first.";
export const unhindered: Hindrance = () => false;

/** Says why the API refuses most actions at present, if it does. */
export const hindrance: Hindrance = (target) => lockedOut(target) || busy(target);

export interface Action {
  name: string;
  /** After "os_compute_api:". */
  rule: string;
  applies: (target: Target) => boolean;
  change: (target: Target) => Change;
  /** Replaces hindrance. */
  off?: Hindrance;
  /** Makes it ask first, with this sentence. */
  warning?: string;
  /** Interrupts no guest, so it does not ask even for several. */
  harmless?: boolean;
}

export const ruleOf = (name: string) => `os_compute_api:${name}`;

/** An action of the Compute API, with the words of both commands before the id. */
export const act = (id: string, body: object, kilonova: Words, openstack: Words, ...after: string[]): Change => ({
  requests: [{ method: "POST", path: `${compute}/servers/${id}/action`, body }],
  kilonova: [["instance", ...kilonova, id, after]],
  openstack: [["server", ...openstack, id]],
});

/** From 2.95 on, the Compute API leaves an evacuated instance stopped. */
export function evacuation(id: string): Change {
  const change = act(id, { evacuate: {} }, ["evacuate"], ["evacuate", "--os-compute-api-version=2.94"]);
  return { ...change, requests: change.requests.map((request) => ({ ...request, version: "2.94" })) };
}

export const from =
  (...states: string[]) =>
  ({ state, launched }: Target) =>
    launched && states.includes(state);

function plain(name: string, rule: string, applies: Action["applies"], key = name.toLowerCase()): Action {
  const verb = name.toLowerCase();
  return { name, rule, applies, change: ({ id }) => act(id, { [key]: null }, [verb], [verb]) };
}

const harmless = (action: Action): Action => ({ ...action, harmless: true });

export const start = harmless(plain("Start", "servers:start", from("stopped"), "os-start"));
export const stop = plain("Stop", "servers:stop", from("active", "error", "rescued"), "os-stop");

export const reboot: Action = {
  name: "Reboot",
  rule: "servers:reboot",
  applies: from("active"),
  change: ({ id }) => act(id, { reboot: { type: "SOFT" } }, ["reboot"], ["reboot", "--soft"]),
};

export const migrate: Action = {
  name: "Migrate",
  rule: "os-migrate-server:migrate_live",
  applies: (target) => me().admin && from("active", "paused", "stopped")(target),
  change: ({ id, state }) =>
    state === "stopped"
      ? act(id, { migrate: null }, ["migrate"], ["migrate"])
      : act(
          id,
          { "os-migrateLive": { host: null, block_migration: "auto" } },
          ["migrate", "-live"],
          ["migrate", "--live-migration"],
        ),
};

export const remove: Action = {
  name: "Delete",
  rule: "servers:delete",
  applies: () => true,
  off: lockedOut,
  warning: "Local disks are deleted too, and so are volumes that were made to go with an instance.",
  change: ({ id }) => ({
    requests: [{ method: "DELETE", path: `${compute}/servers/${id}` }],
    kilonova: [["instance", "delete", id]],
    openstack: [["server", "delete", id]],
  }),
};

const resized = (verb: string): Action => ({
  name: `${verb} the resize`,
  rule: `servers:${verb.toLowerCase()}_resize`,
  applies: from("resized"),
  change: ({ id }) => {
    const word = verb.toLowerCase();
    return act(id, { [`${word}Resize`]: null }, ["resize", `-${word}`], ["resize", word]);
  },
});

export const common = [start, stop, reboot, harmless(resized("Confirm")), resized("Revert")];

export const others: Action[] = [
  {
    name: "Hard reboot",
    off: lockedOut,
    rule: "servers:reboot",
    applies: from("active", "stopped", "paused", "suspended", "error"),
    change: ({ id }) => act(id, { reboot: { type: "HARD" } }, ["reboot", "-hard"], ["reboot", "--hard"]),
  },
  plain("Pause", "os-pause-server:pause", from("active")),
  harmless(plain("Unpause", "os-pause-server:unpause", from("paused"))),
  plain("Suspend", "os-suspend-server:suspend", from("active")),
  harmless(plain("Resume", "os-suspend-server:resume", from("suspended"))),
  plain("Shelve", "os-shelve:shelve", from("active", "stopped", "paused", "suspended")),
  harmless(plain("Unshelve", "os-shelve:unshelve", from("shelved", "shelved_offloaded"))),
  plain("Rescue", "os-rescue", from("active", "stopped", "error")),
  plain("Unrescue", "os-unrescue", from("rescued")),
  harmless(plain("Restore", "os-deferred-delete:restore", from("soft-delete"))),
  { ...harmless(plain("Lock", "os-lock-server:lock", ({ locked }) => !locked)), off: unhindered },
  { ...harmless(plain("Unlock", "os-lock-server:unlock", ({ locked }) => locked)), off: unhindered },
  migrate,
];

/** Requests at a time. The browser has six connections, and the stream needs one. */
const parallel = 4;
/** From this number on, an action that asks must be confirmed by typing it. */
const many = 5;
/** The most instances in the text of "Copy as". */
const maxCopied = 1000;

interface Result extends Named {
  /** Why the request was refused, or "". */
  failure: string;
}

/** Goes on after a failure, and returns each result. The user can cancel the requests that are not sent yet. */
export async function applyToAll<T extends Named>(
  action: { name: string; change: (target: T) => Change },
  targets: T[],
): Promise<Result[]> {
  const waiting = targets.toReversed();
  const results: Result[] = [];
  const cancel = () => report(`${action.name} cancelled for ${counted(waiting.splice(0).length, "instance")}.`, "off");
  const text = `${action.name} ${counted(targets.length, "instance")}`;
  const note: Note = { id: `${text} ${Date.now()}`, tone: "busy", text, cancel };
  post(note);
  const work = async () => {
    for (let target = waiting.pop(); target; target = waiting.pop()) {
      const failure = await perform(action.change(target)).then(() => "", messageOf);
      results.push({ id: target.id, name: target.name, failure });
    }
  };
  await Promise.all(Array.from({ length: parallel }, work));
  dismiss(note);
  const failed = results.filter(({ failure }) => failure);
  if (failed.length > 0) {
    const title = `${action.name} failed for ${count(failed.length)} of ${count(targets.length)}`;
    tell(title, <Results rows={[...failed, ...results.filter(({ failure }) => !failure)]} />);
  }
  return results;
}

const Results = ({ rows }: { rows: Result[] }) => (
  <Table
    label="Results"
    rows={rows}
    empty={null}
    columns={{
      Name: ({ name }) => name,
      Result: ({ failure }) => (
        <State is="" tone={failure ? "bad" : "good"}>
          {failure || "accepted"}
        </State>
      ),
    }}
  />
);

const copied = (action: Action, targets: Target[]) =>
  targets.length > maxCopied ? { requests: [] } : combine(targets.map(action.change));

function begin(action: Action, targets: Target[], done?: () => void) {
  const [only] = targets.length === 1 ? targets : [];
  const run = () => {
    if (only) return perform(action.change(only));
    closeDialog(); // it would cover the button that cancels the rest
    return applyToAll(action, targets);
  };
  if (action.harmless || (only && !action.warning)) return run();
  const names = targets.slice(0, 2 * many).map(({ name }) => name);
  return ask({
    title: `${action.name} ${only?.name ?? counted(targets.length, "instance")}?`,
    verb: action.name,
    danger: true,
    confirm: targets.length >= many ? String(targets.length) : undefined,
    body: (
      <>
        {!only && <p>{names.join(", ") + (targets.length > names.length ? ", …" : "")}</p>}
        <p>{action.warning ?? "This interrupts their guests."}</p>
      </>
    ),
    dependents: only ? <Uses kind="instance" id={only.id} /> : <Reach targets={targets} />,
    change: () => copied(action, targets),
    run,
    done,
  });
}

/** An action is off if it is hindered for all instances to which it applies. */
function offFor({ applies, off = hindrance }: Action, targets: Target[]) {
  const first = targets.find(applies);
  return first && targets.every((target) => !applies(target) || off(target)) && off(first);
}

/** The buttons of those actions that apply to at least one of the instances. */
export const ActionButtons = (props: { actions: Action[]; targets: Target[]; done?: () => void }) => (
  <>
    {props.actions
      .filter((action) => props.targets.some(action.applies))
      .map((action) => (
        <Button
          key={action.name}
          rule={ruleOf(action.rule)}
          off={offFor(action, props.targets)}
          onClick={() => begin(action, props.targets.filter(action.applies), props.done)}
        >
          {action.name}
        </Button>
      ))}
  </>
);

/** Shows the commands for each action instead of taking it. */
export function CopyActions({ targets }: { targets: Target[] }) {
  const open = () =>
    tell(
      "Copy as",
      [...common, ...others, remove]
        .filter((action) => targets.some(action.applies))
        .map((action, i) => (
          <details key={action.name} name="action" open={i === 0}>
            <summary>{action.name}</summary>
            <CopyAs change={copied(action, targets.filter(action.applies))} />
          </details>
        )),
    );
  return (
    <Button off={targets.length > maxCopied && `Choose at most ${count(maxCopied)}.`} onClick={open}>
      Copy as
    </Button>
  );
}
