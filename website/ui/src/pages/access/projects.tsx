import { get, query } from "../../api/http";
import { me, type Named, projectId } from "../../api/session";
import { counted } from "../../format";
import { useLoad } from "../../live/load";
import { readRows } from "../../live/rows";
import { go, href } from "../../router";
import { Button } from "../../widgets/button";
import { ask } from "../../widgets/dialog";
import { Input } from "../../widgets/field";
import { Await, Empty } from "../../widgets/page";
import { State } from "../../widgets/state";
import { Table } from "../../widgets/table";
import { creation, deletion, type Item, labelOf, listOf } from "./identity";

const create = () =>
  ask({
    title: "Create a project",
    verb: "Create",
    body: (
      <>
        <Input label="Name" name="name" required maxLength={64} />
        <Input label="Description" name="description" />
      </>
    ),
    change: (values) => creation("project", values),
    done: ([answer]) => go(href("access", "projects", (answer as { project: Named }).project.id)),
  });

export const CreateProject = () => (
  <Button look="primary" rule="identity:create_project" onClick={create}>
    Create project
  </Button>
);

const maxVolumes = 100;

/** Returns what would outlast a project: "2 instances", "1 volume". */
async function leftIn(project: string): Promise<string[]> {
  const { total } = await readRows("instances", { project, limit: 1 });
  const path = `/v1/volumes${query({ project, limit: maxVolumes })}`;
  const volumes = me().services.volume ? (await get<{ volumes: unknown[] }>(path)).volumes.length : 0;
  return [
    ...(total > 0 ? [counted(total, "instance")] : []),
    ...(volumes > 0 ? [(volumes === maxVolumes ? "at least " : "") + counted(volumes, "volume")] : []),
  ];
}

async function remove({ id, name }: Item) {
  const left = await leftIn(id);
  ask({
    title: `Delete the project ${name}?`,
    verb: "Delete",
    danger: true,
    confirm: left.length > 0 ? name : undefined,
    body: (
      <>
        <p>
          Its jobs, certificates, routers and floating IPs are deleted too, and so are the networks and security groups
          that no instance uses. Its images stay.
        </p>
        {left.length > 0 && (
          <p class="notice warn">
            <strong>It still has {left.join(" and ")}.</strong> They stay without a project, and instances keep running
            without routers and floating IPs. Delete them first.
          </p>
        )}
      </>
    ),
    change: () => deletion("project", id, left.length > 0),
    done: () => go(href("access", "projects")),
  });
}

export const DeleteProject = ({ project }: { project: Item }) => (
  <Button
    rule="identity:delete_project"
    label={`Delete ${project.name}`}
    off={project.id === projectId() && "You are logged in to this project."}
    onClick={() => remove(project)}
  >
    Delete…
  </Button>
);

export const Projects = () => (
  <Await {...useLoad(() => listOf("project"))}>
    {(rows) => (
      <Table
        label="Projects"
        rows={rows}
        search={({ id, name, description }) => [id, name, description]}
        empty={<Empty text="No projects yet. A project owns instances." command="kilonova project create shop" />}
        columns={{
          Name: (project) => <a href={href("access", "projects", project.id)}>{labelOf(project)}</a>,
          State: ({ enabled }) => <State is={enabled ? "enabled" : "disabled"} />,
          Description: ({ description }) => description,
          Id: ({ id }) => <code>{id}</code>,
          Actions: (project) => <DeleteProject project={project} />,
        }}
      />
    )}
  </Await>
);
