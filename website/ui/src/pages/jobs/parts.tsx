// What the pages of jobs share.
import { projectId } from "../../api/session";
import type { Job, JobChange } from "../../api/types";
import { href } from "../../router";
import { State, type Tone } from "../../widgets/state";

export const jobPath = (name: string) => `/v1/jobs/${encodeURIComponent(name)}`;

/** The project of a job if that is not the session's, for the parameter with which administrators see and stop it. */
export const otherProject = (job: Job) => (job.project_id === projectId() ? undefined : job.project_id);

/** Why the buttons that change a job are off, if they are. */
export const readOnly = (job: Job) => otherProject(job) && "Only members of the job's project can do this.";

/** The last part of the path of the page for a file. No job can have this name. */
export const filePage = "_file";
export const fileHref = href("jobs", filePage);

export const tables = ["jobs", "job_slots", "job_deployments", "job_runs"];

const tones: Record<string, Tone> = { unhealthy: "bad", held: "warn", waiting: "warn", paused: "warn" };

/** The state of a job, slot, deployment or run. */
export const JobState = ({ is = "" }: { is?: string }) => <State is={is} tone={tones[is]} />;

const effects: Record<string, string> = {
  "in-place": "in place",
  resize: "resize, or else replace",
  rebuild: "rebuild; local disks are lost",
  replace: "replace; local disks are lost",
};

/** The differences between two versions. */
export const Differences = ({ changes }: { changes: JobChange[] }) => (
  <ul class="differences">
    {changes.map((change) => (
      <li key={`${change.group} ${change.attribute}`}>
        <code>
          {change.old ? (change.new ? "~" : "-") : "+"} {change.group || "job"} {change.attribute}
          {change.attribute && !change.attribute.endsWith('"') && !change.diff && (
            <>
              : {change.old && <del>{change.old}</del>}
              {change.old && change.new && " → "}
              {change.new && <ins>{change.new}</ins>}
            </>
          )}
        </code>{" "}
        {change.attribute && effects[change.class] && <small>({effects[change.class]})</small>}
        {change.diff && <pre>{change.diff}</pre>}
      </li>
    ))}
  </ul>
);
