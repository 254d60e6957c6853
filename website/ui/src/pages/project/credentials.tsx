// Application credentials, which let programs act as the user in this project.

import { operands, option } from "../../api/change";
import { list } from "../../api/http";
import { identity } from "../../api/openstack";
import { deletion, post } from "../../api/rest";
import { me, type Named, projectId } from "../../api/session";
import { date, millis, now } from "../../format";
import { useLoad } from "../../live/load";
import { Button } from "../../widgets/button";
import { Copyable } from "../../widgets/copy";
import { ask, askDelete } from "../../widgets/dialog";
import { Input, Select } from "../../widgets/field";
import { Await, Card, Empty } from "../../widgets/page";
import { offerFile } from "../../widgets/secret";
import { State } from "../../widgets/state";
import { Table } from "../../widgets/table";

interface Credential extends Named {
  project_id: string;
  expires_at: string | null;
  roles: Named[];
  /** Only in the answer to its creation. */
  secret?: string;
}

const path = () => `${identity}/users/${me().user.id}/application_credentials`;

/** JSON's strings are also YAML's. */
const cloudsYaml = ({ id, secret }: Credential) => `clouds:
  kilonova:
    auth_type: v3applicationcredential
    auth:
      auth_url: ${JSON.stringify(me().auth_url)}
      application_credential_id: ${JSON.stringify(id)}
      application_credential_secret: ${JSON.stringify(secret)}
    region_name: ${JSON.stringify(me().region)}
`;

function reveal([answer]: unknown[]) {
  const text = cloudsYaml((answer as { application_credential: Credential }).application_credential);
  offerFile(
    "clouds.yaml",
    text,
    <>
      <Copyable label="clouds.yaml" text={text} />
      <p>
        Add it to <code>~/.config/openstack/clouds.yaml</code> and set <code>OS_CLOUD=kilonova</code>.
        {me().auth_url.startsWith("https:") &&
          " If the cloud has a CA of its own, name that file as cacert, below region_name."}
      </p>
    </>,
  );
}

const create = () =>
  ask({
    title: "Create a credential",
    verb: "Create",
    body: (
      <>
        <Input label="Name" name="name" placeholder="laptop" maxLength={255} required />
        <div class="pair">
          <Select label="Role" name="role" none="All of yours" options={me().roles} />
          <Input label="Last day" name="day" type="date" hint="In UTC. Without one it never expires." />
        </div>
      </>
    ),
    change: (values) => {
      const [name, role, day] = [values.text("name"), values.text("role"), values.text("day")];
      const expires_at = day ? `${day}T23:59:59` : undefined;
      const roles = role ? [{ name: role }] : undefined;
      return {
        requests: [post(path(), { application_credential: { name, expires_at, roles } })],
        openstack: [
          [
            "application",
            "credential",
            "create",
            option("--role", role),
            option("--expiration", expires_at),
            operands(name),
          ],
        ],
      };
    },
    done: reveal,
  });

const remove = ({ id, name }: Credential) =>
  askDelete(
    `the credential ${name}`,
    deletion(path(), id, "", "application credential"),
    "Programs that use it lose their access, and so do jobs that were run with it.",
  );

export function Credentials() {
  const loaded = useLoad(() => list<Credential>(path(), "application_credentials"));
  const tools = (
    <Button look="primary" rule="identity:create_application_credential" onClick={create}>
      Create a credential
    </Button>
  );
  return (
    <Card title="Credentials" tools={tools}>
      <Await {...loaded}>
        {(all) => (
          <Table
            label="Credentials"
            rows={all.filter(({ project_id }) => project_id === projectId())}
            empty={
              <Empty text="None yet. A credential gives you a clouds.yaml for kilonova, openstack and Terraform, without your password." />
            }
            columns={{
              Name: ({ name }) => name,
              Roles: ({ roles }) => roles.map(({ name }) => name).join(", "),
              Expires: ({ expires_at: end }) =>
                end && millis(end) < now() ? <State is="expired" tone="warn" /> : date(end) || "never",
              Id: ({ id }) => <code>{id}</code>,
              Actions: (row) => (
                <Button
                  rule="identity:delete_application_credential"
                  label={`Delete ${row.name}`}
                  onClick={() => remove(row)}
                >
                  Delete
                </Button>
              ),
            }}
          />
        )}
      </Await>
    </Card>
  );
}
