// The notes about the deployments of the project's jobs.
import { list } from "../api/http";
import { projectId } from "../api/session";
import type { Deployment, Job } from "../api/types";
import { href } from "../router";
import { dismiss, type Note, post } from "./notes";

const underWay = new Map<string, Note>();

const stages: Record<string, string> = { running: "is being deployed", waiting: "is waiting", paused: "is paused" };

export function noteDeployment({ project_id, job, version, status, canaries }: Deployment, deleted = false) {
  if (project_id !== projectId()) return;
  const id = `deployment ${job} ${version}`;
  const what = `${job}: version ${version}`;
  const link = { text: "Show", href: href("jobs", job) };
  const old = underWay.get(id);
  underWay.delete(id);
  if (deleted || status === "cancelled") {
    if (old) dismiss(old);
  } else if (stages[status]) {
    const stage = status === "waiting" && canaries ? "waits for its promotion" : stages[status];
    const note: Note = { id, tone: "busy", text: `${what} ${stage}`, link };
    underWay.set(id, note);
    post(note);
  } else if (status === "failed") {
    post({ id, tone: "bad", text: `${what} has failed`, link: { text: "Why", href: href("jobs", job, "versions") } });
  } else if (old) {
    post({ id, tone: "good", text: `${what} is deployed` });
  }
}

export async function readDeployments() {
  const jobs = await list<Job>("/v1/jobs", "jobs");
  for (const old of underWay.values()) dismiss(old);
  underWay.clear();
  for (const { deployment } of jobs) if (deployment && stages[deployment.status]) noteDeployment(deployment);
}
