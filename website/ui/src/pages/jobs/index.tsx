import { list, query } from "../../api/http";
import type { Job } from "../../api/types";
import { age } from "../../format";
import { useLoad } from "../../live/load";
import { go, href, parameter } from "../../router";
import { Button } from "../../widgets/button";
import { Await, Empty, Page } from "../../widgets/page";
import { AllProjects, isEverywhere } from "../../widgets/projects";
import { Filter, Table } from "../../widgets/table";
import { nameOf } from "../operations/recent";
import { JobFile } from "./file";
import { JobPage } from "./job";
import { fileHref, filePage, JobState, otherProject, tables } from "./parts";

function LastResult({ run, deployment }: Job) {
  if (deployment?.reverts)
    return (
      <>
        version {deployment.version - 1} failed, revert {deployment.status}
      </>
    );
  const status = (run ?? deployment)?.status;
  return status ? <JobState is={status} /> : null;
}

function JobList() {
  const everywhere = isEverywhere();
  const loaded = useLoad(() => list<Job>(`/v1/jobs${query({ all_projects: everywhere })}`, "jobs"), tables, [
    everywhere,
  ]);
  const tools = (
    <>
      <Filter />
      <AllProjects />
      <Button look="primary" rule="kilonova:jobs:run" onClick={() => go(fileHref)}>
        Run a job file
      </Button>
    </>
  );
  return (
    <Page title="Jobs" tools={tools}>
      <Await {...loaded}>
        {(jobs) => (
          <Table
            label="Jobs"
            rows={jobs}
            keyOf={({ project_id, name }) => `${project_id}/${name}`}
            search={({ name, status, type }) => [name, status, type]}
            empty={
              <Empty
                text="No jobs yet. A job is a file that describes groups of instances, which the cluster keeps running."
                command="kilonova job init && kilonova job run example.hcl"
              />
            }
            columns={{
              Name: (job) => <a href={href("jobs", job.name) + query({ project: otherProject(job) })}>{job.name}</a>,
              ...(everywhere && { Project: ({ project_id }: Job) => nameOf("project", project_id) || project_id }),
              State: ({ status }) => <JobState is={status} />,
              Type: ({ type }) => type,
              Slots: ({ slots }) =>
                Object.entries(slots ?? {})
                  .map(([state, n]) => `${n} ${state}`)
                  .join(", "),
              Version: ({ version }) => `${version}`,
              "Last result": (job) => <LastResult {...job} />,
              Changed: ({ updated_at }) => `${age(updated_at)} ago`,
            }}
          />
        )}
      </Await>
    </Page>
  );
}

export default function JobPages({ path: [name, tab = "slots"] }: { path: string[] }) {
  if (name === filePage) return <JobFile />;
  const project = parameter("project");
  return name ? <JobPage key={`${project}/${name}`} project={project} name={name} tab={tab} /> : <JobList />;
}
