// An operation with the time that each of its steps took.
import { me } from "../../api/session";
import type { Operation, StepRecord } from "../../api/types";
import { date, duration, millis, now, words } from "../../format";
import { hosts } from "../../live/rows";
import { State } from "../../widgets/state";

const hostName = (id: string) => (id && me().admin ? (hosts.find(id)?.name ?? "") : "");

export function Steps({ operation: op }: { operation: Operation }) {
  const running = { step: op.step, attempt: op.attempt, host_id: op.host_id, started_at: op.started_at, error: "" };
  const steps: Partial<StepRecord>[] = op.finished_at ? op.history : [...op.history, running];
  const begin = millis(op.created_at);
  const end = (time?: string | null) => (time ? millis(time) : now());
  const whole = Math.max(1, end(op.finished_at) - begin);
  return (
    <ol class="steps">
      {steps.map(({ step = "", attempt = 1, undo, host_id = "", started_at, finished_at, error }) => {
        const from = started_at ? millis(started_at) : begin;
        const took = end(finished_at) - from;
        const offset = Math.max(0, Math.min(99, (100 * (from - begin)) / whole));
        return (
          <li key={`${step} ${attempt} ${undo} ${started_at}`}>
            <span>{(undo ? "undo " : "") + words(step)}</span>
            <span class={`bar ${error ? "bad" : ""}`}>
              <span style={{ marginLeft: `${offset}%`, width: `${Math.max(1, (100 * took) / whole)}%` }} />
            </span>
            <span>{duration(took)}</span>
            <span class="muted">
              {[hostName(host_id), attempt > 1 && `try ${attempt}`, error].filter(Boolean).join(", ")}
            </span>
          </li>
        );
      })}
    </ol>
  );
}

/** The newest comes first, and is open. */
export const History = ({ operations }: { operations: Operation[] }) => (
  <>
    {operations.map((op, i) => (
      <details key={op.id} class="operation" open={i === 0}>
        <summary>
          <strong>{words(op.kind)}</strong> <State is={op.status} />
          <span class="muted">
            {date(op.created_at)}
            {op.finished_at && `, took ${duration(millis(op.finished_at) - millis(op.created_at))}`}
          </span>
        </summary>
        {op.error && <p>{op.error}</p>}
        <Steps operation={op} />
        <small>{op.request_id}</small>
      </details>
    ))}
  </>
);
