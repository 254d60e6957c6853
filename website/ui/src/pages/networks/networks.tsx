import { type Change, combine, operands, option, perform } from "../../api/change";
import { query, send } from "../../api/http";
import { type Network, network, networking, type Port } from "../../api/openstack";
import { deletion, orDelete, post } from "../../api/rest";
import { me, type Named, projectId } from "../../api/session";
import { counted } from "../../format";
import { href } from "../../router";
import { Button } from "../../widgets/button";
import { ask } from "../../widgets/dialog";
import { Input, Select, type Values } from "../../widgets/field";
import { Uses } from "../../widgets/inventory";
import { Await, Empty } from "../../widgets/page";
import { State } from "../../widgets/state";
import { Table } from "../../widgets/table";
import { Frame } from "./frame";
import { routerCreation } from "./routers";
import {
  addInterface,
  nameIn,
  requireUnneeded,
  routerInterface,
  type Topology,
  unlinking,
  useTopology,
} from "./topology";

const newRouter = "new";

/** Suggests addresses that no subnet in sight begins with. */
function freePrefix({ subnets }: Topology): string {
  let n = 1;
  while (n < 255 && subnets.some(({ cidr }) => cidr.startsWith(`10.${n}.`))) n++;
  return `10.${n}.0.0/24`;
}

function creation(values: Values, { external }: Topology): Change {
  const [name, cidr, chosen] = [values.text("name"), values.text("cidr").trim(), values.text("router")];
  const router = chosen === newRouter ? `${name}-router` : chosen;
  const first = chosen === newRouter ? routerCreation(router, external[0]?.id ?? "") : undefined;
  const ip_version = cidr.includes(":") ? 6 : 4;
  const mode = ip_version === 6 && cidr.endsWith("/64") ? "slaac" : undefined;

  const fill = async (network_id: string) => {
    const wanted = { network_id, name, cidr, ip_version, ipv6_address_mode: mode, ipv6_ra_mode: mode };
    const { subnet } = await send<{ subnet: Named }>(post(`${network}/subnets`, { subnet: wanted }));
    if (!first) return router && send(addInterface(router, subnet.id));
    const [{ router: made }] = (await perform(first)) as [{ router: Named }];
    return orDelete(`${network}/routers/${made.id}`, () => send(addInterface(made.id, subnet.id)));
  };
  return {
    requests: [post(`${network}/networks`, { network: { name } })],
    follow: ([answer]) => {
      const { id } = (answer as { network: Named }).network;
      return orDelete(`${network}/networks/${id}`, () => fill(id));
    },
    kilonova: [
      ...(first?.kilonova ?? []),
      ["network", "create", `-cidr=${cidr}`, option("-router", router), operands(name)],
    ],
    openstack: [
      ...(first?.openstack ?? []),
      ["network", "create", operands(name)],
      [
        ["subnet", "create", `--network=${name}`, `--subnet-range=${cidr}`],
        ip_version === 6 && "--ip-version=6",
        [...option("--ipv6-address-mode", mode), ...option("--ipv6-ra-mode", mode)],
        operands(name),
      ],
      ...(router ? [["router", "add", "subnet", operands(router, name)]] : []),
    ],
  };
}

function create(topology: Topology) {
  const outside = topology.external[0];
  const routers = [
    ...topology.routers,
    { id: newRouter, name: outside ? `A new one to ${outside.name}` : "A new one" },
  ];
  const initial = topology.routers.find((router) => router.external_gateway_info)?.id ?? (outside && newRouter);
  ask({
    title: "Create a network",
    verb: "Create",
    body: (
      <>
        <div class="pair">
          <Input label="Name" name="name" maxLength={255} required />
          <Input
            label="Addresses"
            name="cidr"
            defaultValue={freePrefix(topology)}
            hint="An IPv4 or IPv6 prefix."
            required
          />
        </div>
        <Select
          label="Router"
          name="router"
          none="None"
          options={routers}
          initial={initial}
          hint="Through a router with a gateway, instances reach the outside and can have floating IPs."
        />
      </>
    ),
    change: (values) => creation(values, topology),
  });
}

function remove({ id, name }: Network, topology: Topology) {
  const own = topology.links.filter(({ network_id }) => network_id === id);
  ask({
    title: `Delete the network ${name || id}?`,
    verb: "Delete",
    danger: true,
    body: <p>Its subnets go with it{own.length > 0 && ", and it is taken off its routers"}.</p>,
    dependents: <Uses kind="network" id={id} />,
    change: () => combine([unlinking(own), deletion(`${network}/networks`, id, "network")]),
    // A network that cannot be deleted must keep its routers.
    run: async (change) => {
      const ports = await networking<Port>("ports", { network_id: id });
      const users = ports.filter(({ device_owner }) => ![routerInterface, "network:dhcp"].includes(device_owner));
      const example = users[0]?.fixed_ips[0]?.ip_address ?? users[0]?.id;
      if (example)
        throw new Error(`The network is in use by ${counted(users.length, "port")}, for example ${example}.`);
      await requireUnneeded(own, topology);
      return perform(change);
    },
  });
}

function List({ topology }: { topology: Topology }) {
  const prefixes = ({ id }: Network) => topology.subnets.filter((s) => s.network_id === id).map(({ cidr }) => cidr);
  const routers = ({ id }: Network) =>
    topology.routers.filter(
      (router) =>
        router.external_gateway_info?.network_id === id ||
        topology.links.some((link) => link.network_id === id && link.device_id === router.id),
    );
  return (
    <Table
      label="Networks"
      rows={topology.networks}
      search={(row) => [row.name, row.id, ...prefixes(row)]}
      empty={
        <Empty
          text="No networks yet. Instances get their addresses from one."
          command="kilonova network create -cidr 10.1.0.0/24 -router main web"
        />
      }
      columns={{
        Name: (row) => row.name || row.id,
        State: (row) => <State is={row.status} />,
        Addresses: (row) => prefixes(row).join(", "),
        Kind: (row) =>
          [row["router:external"] && "external", row.shared && "shared"].filter(Boolean).join(", ") || "private",
        Routers: (row) =>
          routers(row).map(({ id }, i) => (
            <a key={id} href={href("networks", "routers") + query({ q: id })}>
              {i > 0 && ", "}
              {nameIn(topology.routers, id)}
            </a>
          )),
        MTU: (row) => row.mtu,
        Actions: (row) =>
          (row.project_id === projectId() || me().admin) && (
            <Button
              rule="network/delete_network"
              label={`Delete ${row.name || row.id}`}
              onClick={() => remove(row, topology)}
            >
              Delete
            </Button>
          ),
      }}
    />
  );
}

export function Networks() {
  const loaded = useTopology();
  const { data } = loaded;
  const button = data && (
    <Button look="primary" rule="network/create_network" onClick={() => create(data)}>
      Create a network
    </Button>
  );
  return (
    <Frame title="Networks" create={button}>
      <Await {...loaded}>{(topology) => <List topology={topology} />}</Await>
    </Frame>
  );
}
