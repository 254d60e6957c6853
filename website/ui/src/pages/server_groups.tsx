import { type Change, operands, option } from "../api/change";
import { list, query } from "../api/http";
import { compute } from "../api/openstack";
import { deletion, post } from "../api/rest";
import type { Named } from "../api/session";
import { count } from "../format";
import { useLoad } from "../live/load";
import { Button } from "../widgets/button";
import { ask, askDelete } from "../widgets/dialog";
import { Input, Select, type Values } from "../widgets/field";
import { Await, Empty, Page } from "../widgets/page";
import { AllProjects, isEverywhere } from "../widgets/projects";
import { Filter, Table } from "../widgets/table";
import { ruleOf } from "./instances/actions";
import { InstanceLink, inProject } from "./operations/recent";

interface ServerGroup extends Named {
  project_id: string;
  policy: string;
  rules: { max_server_per_host?: number };
  members: string[];
}

const path = `${compute}/os-server-groups`;

const policies = Object.entries({
  "anti-affinity": "on different hosts",
  "soft-anti-affinity": "on different hosts if possible",
  affinity: "on one host",
  "soft-affinity": "on one host if possible",
}).map(([id, meaning]) => ({ id, name: `${id}: ${meaning}` }));

function creation(values: Values): Change {
  const name = values.text("name").trim();
  const policy = values.text("policy");
  const most = policy === "anti-affinity" ? values.number("most") : 0;
  const rules = most ? { max_server_per_host: most } : undefined;
  return {
    requests: [post(path, { server_group: { name, policy, rules } })],
    kilonova: [["server-group", "create", `-policy=${policy}`, option("-max-per-host", most), operands(name)]],
    openstack: [
      [
        ["--os-compute-api-version=2.64", "server", "group", "create", `--policy=${policy}`],
        option("--rule=max_server_per_host", most),
        operands(name),
      ],
    ],
  };
}

const create = () =>
  ask({
    title: "Create a server group",
    verb: "Create",
    body: (values) => (
      <>
        <Input label="Name" name="name" maxLength={255} required />
        <Select label="Policy" name="policy" options={policies} hint="An instance joins a group when it is created." />
        {values.text("policy") === "anti-affinity" && (
          <Input label="Instances per host" name="most" type="number" min={1} placeholder="1" />
        )}
      </>
    ),
    change: creation,
  });

const remove = ({ id, name }: ServerGroup) =>
  askDelete(
    `the server group ${name}`,
    deletion(path, id, "server-group", "server group"),
    "Its instances stay, and can then migrate to any host.",
  );

const maxMembers = 10;

const Members = ({ members }: ServerGroup) => (
  <>
    {members.slice(0, maxMembers).map((id) => (
      <div key={id}>
        <InstanceLink id={id} />
      </div>
    ))}
    {members.length > maxMembers && `and ${count(members.length - maxMembers)} more`}
  </>
);

export default function ServerGroups() {
  const listPath = path + query({ all_projects: isEverywhere() });
  const loaded = useLoad(() => list<ServerGroup>(listPath, "server_groups"), ["instances"], [listPath], 2000);
  const tools = (
    <>
      <Filter />
      <AllProjects />
      <Button look="primary" rule={ruleOf("os-server-groups:create")} onClick={create}>
        Create a server group
      </Button>
    </>
  );
  return (
    <Page title="Server groups" tools={tools}>
      <Await {...loaded}>
        {(rows) => (
          <Table
            label="Server groups"
            rows={rows}
            search={({ id, name, policy }) => [id, name, policy]}
            empty={
              <Empty
                text="No server groups yet. One keeps its instances on different hosts, or on the same."
                command="kilonova server-group create web"
              />
            }
            columns={{
              Name: ({ name, project_id }) => (
                <>
                  {name} <span class="muted">{inProject(project_id)}</span>
                </>
              ),
              Policy: ({ policy, rules: { max_server_per_host: most } }) =>
                most ? `${policy}, ${most} per host` : policy,
              Members,
              Actions: (row) => (
                <Button
                  rule={ruleOf("os-server-groups:delete")}
                  label={`Delete ${row.name}`}
                  onClick={() => remove(row)}
                >
                  Delete…
                </Button>
              ),
            }}
          />
        )}
      </Await>
    </Page>
  );
}
