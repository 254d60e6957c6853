// A request with a password is sent by a change's follow, which "Copy as" never shows. The commands ask for it.

import { type Change, operands, option, perform } from "../../api/change";
import { send } from "../../api/http";
import { orDelete } from "../../api/rest";
import { me, type Named } from "../../api/session";
import { useLoad } from "../../live/load";
import { Button } from "../../widgets/button";
import { ask, askDelete } from "../../widgets/dialog";
import { Input, Select, type Values } from "../../widgets/field";
import { OfUser } from "../../widgets/inventory";
import { Await, Empty } from "../../widgets/page";
import { State } from "../../widgets/state";
import { Table } from "../../widgets/table";
import { deletion, enabling, granting, type Item, labelOf, listOf, listRoles, optionsOf, pathOf } from "./identity";
import { RoleField, WholeCloud } from "./roles";

const Password = () => <Input label="Password" name="password" type="password" autocomplete="new-password" required />;

function creation(values: Values): Change {
  const [name, role] = [values.text("name"), values.text("role")];
  const [email, project] = [values.text("email") || undefined, values.text("project") || undefined];
  const user = { name, email, domain_id: "default", default_project_id: project, password: values.text("password") };
  const membership = project ? [`-project=${project}`, `-role=${role}`] : [];
  return {
    requests: [],
    follow: async () => {
      const { id } = (await send<{ user: Named }>({ method: "POST", path: pathOf("user"), body: { user } })).user;
      if (project)
        await orDelete(pathOf("user", id), () => perform(granting({ project, role, holder: "user", id }, true)));
    },
    kilonova: [
      [
        "user",
        "create",
        option("-email", email),
        membership,
        values.checked("whole-cloud") && "-whole-cloud",
        operands(name),
      ],
    ],
    openstack: [
      ["user", "create", "--password-prompt", option("--email", email), option("--project", project), operands(name)],
      ...(project ? (granting({ project, role, holder: "user", id: name }, true).openstack ?? []) : []),
    ],
  };
}

async function create() {
  const [projects, roles] = await Promise.all([listOf("project"), listRoles()]);
  ask({
    title: "Create a user",
    verb: "Create",
    body: (values) => (
      <>
        <div class="pair">
          <Input label="Name" name="name" required />
          <Password />
        </div>
        <Input label="Email" name="email" type="email" />
        <div class="pair">
          <Select label="Project" name="project" none="None yet" options={optionsOf(projects)} />
          <RoleField roles={roles} />
        </div>
        <WholeCloud {...{ roles, values }} project={projects.find(({ id }) => id === values.text("project"))} />
      </>
    ),
    change: creation,
  });
}

export const CreateUser = () => (
  <Button look="primary" rule="identity:create_user" onClick={create}>
    Create user
  </Button>
);

const setPassword = ({ id, name }: Item) =>
  ask({
    title: `Set the password of ${name}`,
    verb: "Set",
    body: (
      <>
        <Password />
        <p>{id === me().user.id ? "You then have to log in again." : "The user's sessions and tokens end."}</p>
      </>
    ),
    change: (values) => ({
      requests: [],
      follow: () =>
        send({ method: "PATCH", path: pathOf("user", id), body: { user: { password: values.text("password") } } }),
      kilonova: [["user", "password", id]],
      openstack: [["user", "set", "--password-prompt", id]],
    }),
  });

function Actions({ user }: { user: Item }) {
  const { id, name, enabled } = user;
  const off = id === me().user.id && "You are logged in as this user.";
  const verb = enabled ? "Disable" : "Enable";
  const remove = () =>
    askDelete(`the user ${name}`, deletion("user", id), "The user's instances stay.", <OfUser id={id} />);
  return (
    <>
      <Button rule="identity:update_user" label={`Password of ${name}`} onClick={() => setPassword(user)}>
        Password…
      </Button>
      <Button
        rule="identity:update_user"
        label={`${verb} ${name}`}
        off={off}
        onClick={() => perform(enabling("user", id, !enabled))}
      >
        {verb}
      </Button>
      <Button rule="identity:delete_user" label={`Delete ${name}`} off={off} onClick={remove}>
        Delete…
      </Button>
    </>
  );
}

export const Users = () => (
  <Await {...useLoad(() => listOf("user"))}>
    {(rows) => (
      <Table
        label="Users"
        rows={rows}
        search={({ id, name, email }) => [id, name, email]}
        empty={<Empty text="No users yet." command="kilonova user create -project shop alice" />}
        columns={{
          Name: labelOf,
          State: ({ enabled }) => <State is={enabled ? "enabled" : "disabled"} />,
          Email: ({ email }) => email,
          Actions: (user) => <Actions user={user} />,
        }}
      />
    )}
  </Await>
);
