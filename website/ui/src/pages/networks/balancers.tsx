import { get, list, query } from "../../api/http";
import { network, networking, type Port } from "../../api/openstack";
import { post, put } from "../../api/rest";
import { me, projectId } from "../../api/session";
import { useLoad } from "../../live/load";
import { instances } from "../../live/rows";
import { href } from "../../router";
import { Button, Menu } from "../../widgets/button";
import { ask } from "../../widgets/dialog";
import { Input, Select } from "../../widgets/field";
import { Await, Empty } from "../../widgets/page";
import { State } from "../../widgets/state";
import { Table } from "../../widgets/table";
import { Frame } from "./frame";
import { pace } from "./topology";

const lbaas = "/load-balancer/v2/lbaas";
const rules = "os_load-balancer_api:";

interface Member {
  id: string;
  name: string;
  address: string;
  protocol_port: number;
  operating_status: string;
  reason: string;
}

interface Pool {
  id: string;
  description: string;
  members: Member[];
}

interface Listener {
  id: string;
  protocol_port: number;
  pools: Pool[];
}

interface Balancer {
  id: string;
  name: string;
  project_id: string;
  vip_port_id: string;
  vip_address: string;
  floating_ips: string[];
  operating_status: string;
  provisioning_status: string;
  reason: string;
  job: string;
  listeners: Listener[];
}

/** A member's check changes without an event. */
const refresh = 5000;

async function read(): Promise<Balancer[]> {
  if (!me().services.network) return [];
  const all = await list<Balancer>(`${lbaas}/loadbalancers${query({ project_id: projectId() })}`, "loadbalancers");
  const tree = ({ id }: Balancer) =>
    get<{ statuses: { loadbalancer: Balancer } }>(`${lbaas}/loadbalancers/${id}/status`);
  const trees = await Promise.allSettled(all.map(tree)); // one may have been deleted since
  return trees.flatMap((answer) => (answer.status === "fulfilled" ? [answer.value.statuses.loadbalancer] : []));
}

/** Returns the interfaces of the project's instances, as choices. */
async function readChoices() {
  const ports = await networking<Port>("ports", { project_id: projectId() });
  const choices = ports.flatMap(({ device_id, network_id, fixed_ips }) => {
    const instance = instances.find(device_id)?.name;
    if (instance === undefined) return [];
    return fixed_ips.map(({ ip_address: id }) => ({ id, name: `${instance} (${id})`, instance, network_id }));
  });
  if (choices.length === 0) throw new Error("No instance of the project is on a network.");
  return choices.sort((a, b) => a.name.localeCompare(b.name, "en", { numeric: true }));
}

async function askCreate() {
  const choices = await readChoices();
  ask({
    title: "Create a load balancer",
    verb: "Create",
    body: (
      <>
        <Input label="Name" name="name" required />
        <Input label="Port" name="port" type="number" min={1} max={65535} defaultValue="80" required />
        <Select label="First instance" name="member" options={choices} hint="Its network gets the address." />
        <Input label="Port of the instances" name="to" type="number" min={1} max={65535} defaultValue="80" required />
      </>
    ),
    change: (values) => {
      const first = choices.find(({ id }) => id === values.text("member"));
      const [name, port, to] = [values.text("name"), values.number("port"), values.number("to")];
      const default_pool = {
        protocol: "TCP",
        lb_algorithm: "ROUND_ROBIN",
        description: `members on port ${to}`,
        healthmonitor: { type: "TCP", delay: 2, timeout: 2, max_retries: 1, max_retries_down: 2 },
        members: [{ name: first?.instance, address: first?.id, protocol_port: to }],
      };
      const listeners = [{ protocol: "TCP", protocol_port: port, default_pool }];
      const flags = [`-network=${first?.network_id}`, `-port=${port}:${to}`];
      return {
        requests: [
          post(`${lbaas}/loadbalancers`, { loadbalancer: { name, vip_network_id: first?.network_id, listeners } }),
        ],
        kilonova: [["load-balancer", "create", ...flags, "--", name, first?.id ?? ""]],
      };
    },
  });
}

const poolsOf = ({ listeners }: Balancer) =>
  listeners.flatMap(({ protocol_port, pools }) => pools.map((pool) => ({ ...pool, port: protocol_port })));

async function askAdd(balancer: Balancer) {
  const choices = await readChoices();
  ask({
    title: `Add an instance to ${balancer.name}`,
    verb: "Add",
    body: (
      <Select
        label="Instance"
        name="member"
        options={choices}
        hint={`Its security groups must admit ${balancer.vip_address}.`}
      />
    ),
    change: (values) => {
      const address = values.text("member");
      const name = choices.find(({ id }) => id === address)?.instance;
      return {
        requests: poolsOf(balancer).map(({ id, port, description, members }) => {
          const protocol_port = members[0]?.protocol_port ?? Number(/on port (\d+)$/.exec(description)?.[1] ?? port);
          return put(`${lbaas}/pools/${id}/members?additive_only=true`, {
            members: [{ name, address, protocol_port }],
          });
        }),
        kilonova: [["load-balancer", "add", balancer.id, address]],
      };
    },
  });
}

function askRemove(balancer: Balancer) {
  const all = poolsOf(balancer).flatMap((pool) => pool.members.map((member) => ({ ...member, pool: pool.id })));
  const options = new Map(all.map(({ address, name }) => [address, { id: address, name: `${name} (${address})` }]));
  ask({
    title: `Take an instance out of ${balancer.name}`,
    verb: "Take out",
    body: <Select label="Instance" name="member" options={[...options.values()]} hint="Its connections go on." />,
    change: (values) => ({
      requests: all
        .filter(({ address }) => address === values.text("member"))
        .map(({ pool, id }) => ({ method: "DELETE", path: `${lbaas}/pools/${pool}/members/${id}` })),
      kilonova: [["load-balancer", "remove", balancer.id, values.text("member")]],
    }),
  });
}

async function askDelete({ id, name, project_id, vip_port_id }: Balancer) {
  const marked = await networking<{ id: string; port_id: string | null }>("floatingips", {
    description: `load balancer ${id}`,
    project_id,
  });
  const made = marked.filter(({ port_id }) => !port_id || port_id === vip_port_id); // the others have another use
  ask({
    title: `Delete ${name}?`,
    verb: "Delete",
    danger: true,
    body: <p>Its connections end, and its instances stay. A floating IP that was made with it is released.</p>,
    change: () => ({
      requests: [
        { method: "DELETE", path: `${lbaas}/loadbalancers/${id}?cascade=true` },
        ...made.map((floating) => ({ method: "DELETE" as const, path: `${network}/floatingips/${floating.id}` })),
      ],
      kilonova: [["load-balancer", "delete", id]],
    }),
  });
}

const Members = ({ balancer }: { balancer: Balancer }) => (
  <div>
    {poolsOf(balancer).flatMap(({ port, members }) =>
      members.map((member) => (
        <div key={`${port} ${member.id}`}>
          {port} → {member.name || member.address}:{member.protocol_port} <State is={member.operating_status} />{" "}
          <span class="muted">{member.reason}</span>
        </div>
      )),
    )}
  </div>
);

const Actions = ({ balancer }: { balancer: Balancer }) =>
  balancer.job ? (
    <a href={href("jobs", balancer.job)}>Job {balancer.job}</a>
  ) : (
    <Menu text="⋯" label={`Actions for ${balancer.name}`}>
      <Button
        rule={`${rules}member:put`}
        off={poolsOf(balancer).length === 0 && "It has no listener with a pool."}
        onClick={() => askAdd(balancer)}
      >
        Add an instance
      </Button>
      <Button
        rule={`${rules}member:delete`}
        off={poolsOf(balancer).every(({ members }) => members.length === 0) && "It has no members."}
        onClick={() => askRemove(balancer)}
      >
        Take an instance out
      </Button>
      <Button rule={`${rules}loadbalancer:delete`} onClick={() => askDelete(balancer)}>
        Delete
      </Button>
    </Menu>
  );

export function Balancers() {
  const loaded = useLoad(read, ["balancers", "floating_ips"], [], pace, (all) => (all.length > 0 ? refresh : 0));
  const button = (
    <Button look="primary" rule={`${rules}loadbalancer:post`} onClick={askCreate}>
      Create a load balancer
    </Button>
  );
  return (
    <Frame title="Load balancers" create={button}>
      <Await {...loaded}>
        {(all) => (
          <Table
            label="Load balancers"
            rows={all}
            search={(row) => [row.name, row.id, row.vip_address, ...row.floating_ips]}
            empty={
              <Empty
                text="No load balancers yet. One serves several instances at one address."
                command="kilonova load-balancer create -port 80:8080 -floating-ip shop www1 www2"
              />
            }
            columns={{
              Name: (row) => row.name || row.id,
              State: (row) => (
                <div>
                  <State is={row.provisioning_status.startsWith("PENDING") ? "changing" : row.operating_status} />{" "}
                  <span class="muted">{row.reason}</span>
                </div>
              ),
              Address: (row) => [...row.floating_ips, row.vip_address].join(", "),
              Members: (row) => <Members balancer={row} />,
              Actions: (row) => <Actions balancer={row} />,
            }}
          />
        )}
      </Await>
    </Frame>
  );
}
