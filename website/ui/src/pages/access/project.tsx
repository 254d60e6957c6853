// One project: its members and its quotas.
import { perform } from "../../api/change";
import { get, list, query } from "../../api/http";
import { identity } from "../../api/openstack";
import { me, type Named, projectId } from "../../api/session";
import { useLoad } from "../../live/load";
import { href } from "../../router";
import { Button } from "../../widgets/button";
import { ask } from "../../widgets/dialog";
import { Select } from "../../widgets/field";
import { Await, Card, Empty, Page } from "../../widgets/page";
import { State } from "../../widgets/state";
import { Table } from "../../widgets/table";
import { enabling, granting, type Item, immutable, listOf, listRoles, optionsOf, pathOf } from "./identity";
import { DeleteProject } from "./projects";
import { Quotas } from "./quotas";
import { RoleField, WholeCloud } from "./roles";

interface Assignment {
  role: Named;
  user?: Named;
  group?: Named;
  scope: { "OS-INHERIT:inherited_to"?: string };
}

const holderOf = ({ user, group }: Assignment) => user ?? group ?? { id: "", name: "" };

async function grant(project: Item) {
  const [users, roles] = await Promise.all([listOf("user"), listRoles()]);
  ask({
    title: `Grant a role in ${project.name}`,
    verb: "Grant",
    body: (values) => (
      <>
        <Select label="User" name="user" options={[{ id: "", name: "Choose…" }, ...optionsOf(users)]} />
        <RoleField roles={roles} />
        <WholeCloud {...{ roles, project, values }} />
      </>
    ),
    change: (values) => {
      const [role, id] = [values.text("role"), values.text("user")];
      return granting(
        { project: project.id, role, holder: "user", id, wholeCloud: values.checked("whole-cloud") },
        true,
      );
    },
  });
}

function revoke(project: Item, assignment: Assignment) {
  const { role, user } = assignment;
  const { id, name } = holderOf(assignment);
  const own = id === me().user.id && project.id === projectId();
  ask({
    title: `Take the role ${role.name} from ${name}?`,
    verb: "Revoke",
    danger: true,
    body: <p>{own ? "This is your own role, so you may lock yourself out." : "Instances stay with the project."}</p>,
    change: () => granting({ project: project.id, role: role.id, holder: user ? "user" : "group", id }, false),
  });
}

function Members({ project }: { project: Item }) {
  const path = `${identity}/role_assignments${query({ "scope.project.id": project.id, include_names: true })}`;
  const loaded = useLoad(() => list<Assignment>(path, "role_assignments"));
  const tools = (
    <Button rule="identity:create_grant" onClick={() => grant(project)}>
      Grant a role…
    </Button>
  );
  return (
    <Card title="Members" tools={tools}>
      <Await {...loaded}>
        {(all) => (
          <Table
            label="Members"
            // An inherited role counts in the projects below this one only.
            rows={all
              .filter(({ scope }) => !scope["OS-INHERIT:inherited_to"])
              .sort((a, b) => holderOf(a).name.localeCompare(holderOf(b).name))}
            keyOf={(row) => `${holderOf(row).id} ${row.role.id}`}
            empty={
              <Empty
                text="A user needs a role to work in this project."
                command={`kilonova role grant -project ${project.id} member USER`}
              />
            }
            columns={{
              Name: (row) => `${holderOf(row).name}${row.group ? " (group)" : ""}`,
              Role: ({ role }) => role.name,
              Actions: (row) => (
                <Button
                  rule="identity:revoke_grant"
                  label={`Revoke ${row.role.name} from ${holderOf(row).name}`}
                  onClick={() => revoke(project, row)}
                >
                  Revoke…
                </Button>
              ),
            }}
          />
        )}
      </Await>
    </Card>
  );
}

export function ProjectPage({ id }: { id: string }) {
  const loaded = useLoad(async () => (await get<{ project: Item }>(pathOf("project", id))).project);
  const project = loaded.data;
  const tools = (
    <>
      <a href={href("access", "projects")}>All projects</a>
      {project && (
        <>
          <Button
            rule="identity:update_project"
            off={id === projectId() ? "You are logged in to this project." : immutable(project)}
            onClick={() => perform(enabling("project", id, !project.enabled))}
          >
            {project.enabled ? "Disable" : "Enable"}
          </Button>
          <DeleteProject project={project} />
        </>
      )}
    </>
  );
  const beside = project && (
    <>
      <State is={project.enabled ? "enabled" : "disabled"} /> <span class="muted">{project.description}</span>
    </>
  );
  return (
    <Page title={project?.name ?? "Project"} beside={beside} tools={tools}>
      <Await {...loaded}>
        {(data) => (
          <>
            <Members project={data} />
            <Quotas project={data} />
          </>
        )}
      </Await>
    </Page>
  );
}
