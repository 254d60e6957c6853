import { useLoad } from "../../live/load";
import { Button } from "../../widgets/button";
import { ask } from "../../widgets/dialog";
import { Check, Input, Select, type Values } from "../../widgets/field";
import { Await, Empty } from "../../widgets/page";
import { Table } from "../../widgets/table";
import { creation, deletion, type Item, immutable, isOrdinary, listOf, optionsOf, type Role } from "./identity";

/** What the default policy gives these roles. */
const meanings = new Map([
  ["admin", "Administers the whole cloud, on whichever project it is granted."],
  ["manager", "A member with some more rights in the project."],
  ["member", "Creates and changes what the project has."],
  ["reader", "Looks at what the project has."],
  ["service", "For other services. It counts in the whole cloud."],
]);

export const RoleField = ({ roles }: { roles: Item[] }) => (
  <Select
    label="Role"
    name="role"
    options={optionsOf(roles)}
    initial={roles.find(({ name }) => name === "member")?.id}
  />
);

/** Keeps the form from granting power over the whole cloud on an ordinary project, until the user agrees. */
export function WholeCloud({ roles, project, values }: { roles: Role[]; project?: Item; values: Values }) {
  const role = roles.find(({ id }) => id === values.text("role"));
  if (!role?.cloudWide || !project || !isOrdinary(project)) return null;
  return (
    <>
      <p>
        The role {role.name} counts in all projects, not only in {project.name}. For this project alone, choose manager.
      </p>
      <Check label="Give power over the whole cloud" name="whole-cloud" required />
    </>
  );
}

const create = () =>
  ask({
    title: "Create a role",
    verb: "Create",
    body: (
      <>
        <Input label="Name" name="name" required hint="It allows only what a policy file gives it." />
        <Input label="Description" name="description" />
      </>
    ),
    change: (values) => creation("role", values),
  });

export const CreateRole = () => (
  <Button look="primary" rule="identity:create_role" onClick={create}>
    Create role
  </Button>
);

const remove = ({ id, name }: Item) =>
  ask({
    title: `Delete the role ${name}?`,
    verb: "Delete",
    danger: true,
    confirm: meanings.has(name) ? name : undefined,
    body: (
      <p>
        All users and groups lose it, in every project.{" "}
        {name === "admin" && <strong>Nobody can administer the cloud afterwards.</strong>}
      </p>
    ),
    change: () => deletion("role", id),
  });

export const Roles = () => (
  <Await {...useLoad(() => listOf("role"))}>
    {(rows) => (
      <Table
        label="Roles"
        rows={rows}
        search={({ id, name, description }) => [id, name, description]}
        empty={<Empty text="No roles yet. A role lets a user into a project." command="kilonova role create member" />}
        columns={{
          Name: ({ name }) => name,
          Description: ({ name, description }) => description || meanings.get(name),
          Actions: (role) => (
            <Button
              rule="identity:delete_role"
              off={immutable(role)}
              label={`Delete ${role.name}`}
              onClick={() => remove(role)}
            >
              Delete…
            </Button>
          ),
        }}
      />
    )}
  </Await>
);
