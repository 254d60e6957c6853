import { list } from "../../api/http";
import type { Job } from "../../api/types";
import { age } from "../../format";
import { useLoad } from "../../live/load";
import { go, href } from "../../router";
import { Button } from "../../widgets/button";
import { Await, Empty, Page } from "../../widgets/page";
import { Filter, Table } from "../../widgets/table";
import { JobFile } from "./file";
import { JobPage } from "./job";
import { fileHref, filePage, JobState, tables } from "./parts";

function JobList() {
  const loaded = useLoad(() => list<Job>("/v1/jobs", "jobs"), tables);
  const tools = (
    <>
      <Filter />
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
            keyOf={({ name }) => name}
            search={({ name, status, type }) => [name, status, type]}
            empty={
              <Empty
                text="No jobs yet. A job is a file that describes groups of instances, which the cluster keeps running."
                command="kilonova job init && kilonova job run example.hcl"
              />
            }
            columns={{
              Name: ({ name }) => <a href={href("jobs", name)}>{name}</a>,
              State: ({ status }) => <JobState is={status} />,
              Type: ({ type }) => type,
              Slots: ({ slots }) =>
                Object.entries(slots ?? {})
                  .map(([state, n]) => `${n} ${state}`)
                  .join(", "),
              Version: ({ version }) => `${version}`,
              Deployment: ({ deployment }) => deployment && <JobState is={deployment.status} />,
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
  return name ? <JobPage key={name} name={name} tab={tab} /> : <JobList />;
}
