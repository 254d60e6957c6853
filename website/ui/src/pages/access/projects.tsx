import { get } from "../../api/http";
import { type Named, projectId } from "../../api/session";
import type { Inventory } from "../../api/types";
import { counted } from "../../format";
import { useLoad } from "../../live/load";
import { go, href } from "../../router";
import { Button } from "../../widgets/button";
import { ask } from "../../widgets/dialog";
import { Input } from "../../widgets/field";
import { Resources } from "../../widgets/inventory";
import { Await, Empty } from "../../widgets/page";
import { State } from "../../widgets/state";
import { Table } from "../../widgets/table";
import { creation, deletion, type Item, immutable, labelOf, listOf } from "./identity";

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

/** Returns the data that would outlast a project in all regions: "2 instances", "1 volume". */
const leftIn = ({ groups }: Inventory) =>
  ["instance", "volume", "object"].flatMap((kind) => {
    const total = groups.filter((group) => group.kind === kind).reduce((sum, group) => sum + group.count, 0);
    return total > 0 ? [counted(total, kind)] : [];
  });

async function remove({ id, name }: Item) {
  const inventory = await get<Inventory>(`/v1/projects/${encodeURIComponent(id)}/resources`);
  const left = leftIn(inventory);
  const risky = left.length > 0 || inventory.failures !== undefined;
  ask({
    title: `Delete the project ${name}?`,
    verb: "Delete",
    danger: true,
    confirm: risky ? name : undefined,
    body: (
      <>
        <p>
          The networks and security groups that nothing uses are deleted too. All else stays until you run{" "}
          <code>kilonova project delete -purge {id}</code>.
        </p>
        {left.length > 0 && (
          <p class="notice warn">
            <strong>It still has {left.join(" and ")}.</strong> They stay without a project, and instances keep running.
          </p>
        )}
      </>
    ),
    dependents: <Resources heading="The project has" inventory={inventory} />,
    change: () => deletion("project", id, risky),
    done: () => go(href("access", "projects")),
  });
}

export const DeleteProject = ({ project }: { project: Item }) => (
  <Button
    rule="identity:delete_project"
    label={`Delete ${project.name}`}
    off={project.id === projectId() ? "You are logged in to this project." : immutable(project)}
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
