// The usage of an instance, a job or a host over an hour, a day or a month.
import { useEffect, useRef, useState } from "preact/hooks";
import { query } from "../../api/http";
import type { Usage, UsageHistory } from "../../api/types";
import { age, bytes, count, date, millis } from "../../format";
import { useLoad } from "../../live/load";
import { parameter } from "../../router";
import { Choice } from "../../widgets/choice";
import { Await, Card, Failure } from "../../widgets/page";
import { processors, rate, useSamples } from "./data";
import type { Drawing } from "./plot";

interface GraphProps extends Pick<Drawing, "format" | "top" | "binary"> {
  title: string;
  history: UsageHistory;
  /** One or two, by their names. */
  lines: Record<string, keyof Usage>;
  /** The size of what is used. */
  of?: string;
}

function Graph({ title, history, lines, of, ...scale }: GraphProps) {
  const element = useRef<HTMLDivElement>(null);
  const [pointed, onPoint] = useState<number | null>(null);
  const { data: plotter, error } = useLoad(() => import("./plot"));
  // A short history fills the graph, down to a sixth of the period.
  const first = history.points.findIndex((point) => Object.values(point).some((value) => value !== null));
  const skipped = Math.min(Math.max(first, 0), Math.floor((history.points.length * 5) / 6));
  const points = history.points.slice(skipped);
  const times = points.map((_, i) => millis(history.start) / 1000 + (skipped + i) * history.step_seconds);
  const values = Object.values(lines).map((field) => points.map((point) => point[field]));
  useEffect(
    () => plotter?.draw(element.current as HTMLElement, { ...scale, data: [times, ...values], onPoint }),
    [plotter, history],
  );
  const shown = points[pointed ?? -1] ?? history.current;
  const known = values.flat().filter((value) => value !== null);
  const summary = known.length > 0 ? `at most ${scale.format(Math.max(...known))}` : "no samples";
  return (
    <figure class="graph" aria-label={title}>
      <figcaption>
        <strong>{title}</strong>
        {Object.entries(lines).map(([name, field]) => (
          <span key={name}>
            {name} {shown[field] === null ? "–" : scale.format(shown[field])} {of && `of ${of}`}
          </span>
        ))}
      </figcaption>
      <Failure error={error} />
      <div ref={element} role="img" aria-label={`${title}: ${summary}`} />
      <small class="muted">{known.length === 0 ? "No samples" : date(times[pointed ?? -1] ?? null)}</small>
    </figure>
  );
}

const Uptime = ({ since }: { since?: string }) => (since ? <span class="muted">Uptime {age(since)}</span> : null);

function Graphs({ history }: { history: UsageHistory }) {
  const { cpus, memory_bytes, guests_only } = history.current;
  const traffic = { format: rate, top: 1024, binary: true };
  const graphs: Omit<GraphProps, "history">[] = [
    { title: "CPUs", lines: { busy: "cpus_used" }, format: processors, top: 1, of: count(cpus) },
    {
      title: "Memory",
      lines: { used: "memory_used_bytes" },
      format: bytes,
      top: memory_bytes || 2 ** 20,
      binary: true,
      of: bytes(memory_bytes),
    },
    { title: "Traffic", lines: { received: "received_bytes", sent: "sent_bytes" }, ...traffic },
    { title: "Disk I/O", lines: { read: "disk_read_bytes", written: "disk_write_bytes" }, ...traffic },
    {
      title: "Disk requests",
      lines: { reads: "disk_reads", writes: "disk_writes" },
      format: (n) => `${count(Number(n.toFixed(n < 10 ? 1 : 0)))}/s`,
      top: 10,
    },
  ];
  return (
    <>
      {history.warnings.length > 0 && <p class="notice warn">Values may be missing: {history.warnings.join("; ")}.</p>}
      {guests_only && <p class="muted">These are the sums over its guests.</p>}
      <div class="graphs">
        {graphs.map((graph) => (
          <Graph key={graph.title} history={history} {...graph} />
        ))}
      </div>
    </>
  );
}

/** path is that of the instance, job or host in the API. */
export const useHistory = (path: string, project?: string) =>
  useSamples<UsageHistory>(`${path}/metrics${query({ range: parameter("range"), project })}`);

export const UsageGraphs = ({ path, project }: { path: string; project?: string }) => (
  <UsageCard {...useHistory(path, project)} />
);

export function UsageCard(loaded: ReturnType<typeof useHistory>) {
  const tools = (
    <>
      <Uptime since={loaded.data?.current.started_at} />
      <Choice label="Period" name="range" options={Object.entries({ "": "hour", "24h": "day", "30d": "month" })} />
    </>
  );
  return (
    <Card title="Usage" tools={tools}>
      <Await {...loaded}>{(history) => history && <Graphs history={history} />}</Await>
    </Card>
  );
}
