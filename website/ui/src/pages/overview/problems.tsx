// The server's list of problems, which `kilonova status` prints too.
import { useState } from "preact/hooks";
import { get, query } from "../../api/http";
import { me } from "../../api/session";
import type { CloudProblem, ProblemList } from "../../api/types";
import { count } from "../../format";
import { useLoad } from "../../live/load";
import { hosts } from "../../live/rows";
import { href } from "../../router";
import { Button } from "../../widgets/button";
import { State } from "../../widgets/state";
import { Age } from "../operations/recent";

/** Many problems come and go without an event. */
const refresh = 5000;
/** The lines for problems of one kind, until the user asks for all. */
const maxLines = 3;

/** A failure is a result too, so that the reads go on after it, and an old list never stands for the present. */
interface Answer {
  list?: ProblemList;
  error?: unknown;
}

const read = (): Promise<Answer> =>
  get<ProblemList>("/v1/problems").then(
    (list) => ({ list }),
    (error: unknown) => ({ error }),
  );

export const useProblems = () => useLoad(read, ["instances", "hosts", "job_slots"], [], 1000, () => refresh).data;

export const toneOf = ({ severity }: CloudProblem) => (severity === "critical" ? "bad" : "warn");

/** The page that tells more, by the first word of the kind. */
function pageOf({ kind, subject, project_id }: CloudProblem): string | undefined {
  const foreign = project_id !== me().project?.id;
  const everywhere = query({ projects: foreign && "all" });
  switch (kind.split("-")[0]) {
    case "server":
    case "duty":
    case "store":
      return href("cluster");
    case "no":
      return href("hosts");
    case "host":
    case "drain": {
      const host = hosts.all?.find(({ name }) => name === subject);
      return host && href("hosts", host.id);
    }
    case "instance":
      return href("instances", subject);
    case "instances":
      return href("instances") + everywhere;
    case "job":
    case "deployment":
    case "run":
      return href("jobs", subject) + query({ project: foreign && project_id });
    case "volume":
      return href(kind === "volume-kept" ? "kept-disks" : "volumes") + everywhere;
    case "objects":
      return foreign ? undefined : href("buckets", subject);
    case "backup":
      return (/overdue|skipped|policy/.test(kind) ? href("backups", "policies") : href("backups")) + everywhere;
    case "cover":
    case "disks":
      return href("kept-disks") + everywhere;
    case "balancer":
      return foreign ? undefined : href("networks", "load-balancers");
  }
  return undefined;
}

function Line({ problem }: { problem: CloudProblem }) {
  const { kind, what, since, next, project_id, project_name } = problem;
  const page = pageOf(problem);
  return (
    <li>
      <State is="" tone={toneOf(problem)}>
        <span>
          {what}{" "}
          <small>
            {kind}
            {me().admin && project_id && ` in project ${project_name || project_id}`}, for <Age of={since} />. Next:{" "}
            <code>{next}</code>
          </small>
        </span>
      </State>
      {page && <a href={page}>{kind === "host-down" ? "Plan evacuation" : "Show"}</a>}
    </li>
  );
}

function OfKind({ kind, list }: { kind: string; list: ProblemList }) {
  const [whole, setWhole] = useState(false);
  const known = list.problems.filter((problem) => problem.kind === kind);
  const shown = whole ? known : known.slice(0, maxLines);
  const rest = (list.counts[kind] ?? 0) - shown.length;
  return (
    <>
      {shown.map((problem) => (
        <Line key={`${problem.project_id}/${problem.subject}`} problem={problem} />
      ))}
      {rest > 0 && (
        <li>
          <State is="" tone="off">
            <span>
              {count(rest)} more of the kind {kind}
            </span>
          </State>
          {!whole && <Button onClick={() => setWhole(true)}>Show more</Button>}
        </li>
      )}
    </>
  );
}

export function Problems({ list }: { list: ProblemList }) {
  const kinds = [...new Set(list.problems.map(({ kind }) => kind))];
  if (kinds.length === 0) return null;
  return (
    <ul class="problems" aria-label="Problems">
      {kinds.map((kind) => (
        <OfKind key={kind} kind={kind} list={list} />
      ))}
    </ul>
  );
}
