// The bar at the bottom: what is under way for the user, and failures until they are dismissed.

import { useEffect } from "preact/hooks";
import { list } from "../api/http";
import { me } from "../api/session";
import type { Deployment, InstanceRow, Operation } from "../api/types";
import { duration, millis, words } from "../format";
import { listen } from "../live/connection";
import { instances } from "../live/rows";
import { href } from "../router";
import { Button } from "../widgets/button";
import { State } from "../widgets/state";
import { noteDeployment, readDeployments } from "./deployments";
import { dismiss, type Note, notes, post } from "./notes";

/** The names of instances with running operations, which outlast a delete. */
const names = new Map<string, string>();

/** row is the instance as it came with the operation. */
function note(op: Operation, row?: InstanceRow) {
  if (op.user_id !== me().user.id) return;
  const name = row?.name || names.get(op.id) || instances.find(op.instance_id)?.name || op.instance_id.slice(0, 8);
  const what = `${name}: ${words(op.kind)}`;
  const link = { text: "Why", href: href("instances", op.instance_id) };
  names.delete(op.id);
  if (op.status === "running" || op.status === "undoing") {
    names.set(op.id, name);
    post({ id: op.id, tone: "busy", text: `${what}, step ${words(op.step)}` });
  } else if (op.status === "failed") {
    post({ id: op.id, tone: "bad", text: `${what} failed`, link });
  } else {
    const took = duration(millis(op.finished_at) - millis(op.created_at));
    post({ id: op.id, tone: op.status === "succeeded" ? "good" : "off", text: `${what} ${op.status} after ${took}` });
  }
}

async function readRunning() {
  const running = await list<Operation>("/v1/operations?active=true", "operations");
  for (const old of notes.value) if (names.delete(old.id)) dismiss(old);
  for (const op of running) note(op);
}

const shown = 3;

const urgencies: Record<string, number> = { bad: 1, good: -1 };
const urgency = ({ cancel, tone }: Note) => (cancel ? 2 : (urgencies[tone] ?? 0));

export function Tasks() {
  useEffect(
    () =>
      listen((message) => {
        if (message.type === "open" && message.fresh) void Promise.allSettled([readRunning(), readDeployments()]);
        if (message.type !== "commit") return;
        const changed = message.events.filter(({ table }) => table === "instances");
        const rows = new Map(changed.map(({ entity }) => [entity.id, entity as unknown as InstanceRow]));
        for (const { table, deleted, entity } of message.events) {
          if (table === "job_deployments") noteDeployment(entity as unknown as Deployment, deleted);
          if (table === "operations" && !deleted) note(entity as unknown as Operation, rows.get(entity.instance_id));
        }
      }),
    [],
  );
  const all = notes.value.toSorted((a, b) => urgency(b) - urgency(a));
  return (
    <footer class="tasks">
      <ul aria-label="Tasks" aria-live="polite">
        {all.slice(0, shown).map((task) => (
          <li key={task.id}>
            <State is="" tone={task.tone}>
              {task.text}
            </State>
            {task.link && <a href={task.link.href}>{task.link.text}</a>}
            {task.cancel && (
              <Button look="quiet" onClick={task.cancel}>
                Cancel the rest
              </Button>
            )}
            {task.tone === "bad" && (
              <Button look="quiet" label={`Dismiss ${task.text}`} onClick={() => dismiss(task)}>
                Dismiss
              </Button>
            )}
          </li>
        ))}
        {all.length > shown && (
          <li>
            <Button look="quiet" onClick={() => all.filter(({ tone }) => tone !== "busy").forEach(dismiss)}>
              {all.length - shown} more; dismiss all
            </Button>
          </li>
        )}
      </ul>
    </footer>
  );
}
