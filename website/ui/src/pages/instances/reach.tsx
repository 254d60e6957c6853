import { list, query } from "../../api/http";
import { me } from "../../api/session";
import type { Job, Slot } from "../../api/types";
import { counted } from "../../format";
import { useLoad } from "../../live/load";
import { Await } from "../../widgets/page";
import { jobPath } from "../jobs/parts";
import { nameOf } from "../operations/recent";
import type { Target } from "./actions";

const maxNames = 10;

const listed = (noun: string, names: string[]) =>
  `${counted(names.length, noun)}: ${names.slice(0, maxNames).join(", ")}${names.length > maxNames ? ", …" : ""}`;

/** Returns the names of the jobs that have one of the instances. */
async function jobsOf(targets: Target[], projects: Set<string>): Promise<string[]> {
  const ids = new Set(targets.map(({ id }) => id));
  const names: string[] = [];
  for (const job of await list<Job>(`/v1/jobs${query({ all_projects: me().admin })}`, "jobs")) {
    if (!projects.has(job.project_id)) continue;
    const slots = await list<Slot>(`${jobPath(job.name)}/slots${query({ project: job.project_id })}`, "slots");
    if (slots.some((slot) => ids.has(slot.instance_id ?? ""))) names.push(job.name);
  }
  return names;
}

/** The projects and jobs that an action on several instances reaches. */
export function Reach({ targets }: { targets: Target[] }) {
  const projects = new Set(targets.map(({ project_id }) => project_id));
  const jobs = useLoad(() => jobsOf(targets, projects));
  return (
    <>
      <p>
        In{" "}
        {listed(
          "project",
          [...projects].map((id) => nameOf("project", id) || id),
        )}
      </p>
      <Await {...jobs}>{(names) => names.length > 0 && <p>Of {listed("job", names)}</p>}</Await>
    </>
  );
}
