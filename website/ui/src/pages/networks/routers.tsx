import { type Change, combine, operands, option, perform } from "../../api/change";
import { type FloatingIP, type Network, network, networking } from "../../api/openstack";
import { deletion, post, put } from "../../api/rest";
import { projectId } from "../../api/session";
import { Button, Menu } from "../../widgets/button";
import { ask } from "../../widgets/dialog";
import { Input, Select, type Values } from "../../widgets/field";
import { Uses } from "../../widgets/inventory";
import { Await, Empty } from "../../widgets/page";
import { State } from "../../widgets/state";
import { Table } from "../../widgets/table";
import { Frame } from "./frame";
import {
  addInterface,
  nameIn,
  type Route,
  type Router,
  requireUnneeded,
  type Topology,
  unlinking,
  useTopology,
} from "./topology";

const path = `${network}/routers`;

/** gateway is the id of an external network, or "". */
export const routerCreation = (name: string, gateway: string): Change => ({
  requests: [post(path, { router: { name, external_gateway_info: gateway ? { network_id: gateway } : undefined } })],
  kilonova: [["router", "create", `-gateway=${gateway || "none"}`, operands(name)]],
  openstack: [["router", "create", option("--external-gateway", gateway), operands(name)]],
});

const create = ({ external }: Topology) =>
  ask({
    title: "Create a router",
    verb: "Create",
    body: (
      <div class="pair">
        <Input label="Name" name="name" maxLength={255} required />
        <Select label="Gateway" name="gateway" none="None" options={external} initial={external[0]?.id} />
      </div>
    ),
    change: (values) => routerCreation(values.text("name"), values.text("gateway")),
  });

const linksOf = ({ id }: Router, { links }: Topology) => links.filter(({ device_id }) => device_id === id);

const isOn = (router: Router, { id }: Network, topology: Topology) =>
  router.external_gateway_info?.network_id === id || linksOf(router, topology).some((link) => link.network_id === id);

function connection({ id }: Router, to: Network): Change {
  const kilonova = [["router", "connect", id, to.id]];
  if (to["router:external"]) {
    return {
      requests: [put(`${path}/${id}`, { router: { external_gateway_info: { network_id: to.id } } })],
      kilonova,
      openstack: [["router", "set", `--external-gateway=${to.id}`, id]],
    };
  }
  return {
    requests: to.subnets.map((subnet) => addInterface(id, subnet)),
    kilonova,
    openstack: to.subnets.map((subnet) => ["router", "add", "subnet", id, subnet]),
  };
}

const linksOn = (router: Router, { id }: Network, topology: Topology) =>
  linksOf(router, topology).filter(({ network_id }) => network_id === id);

function disconnection(router: Router, from: Network, topology: Topology): Change {
  const kilonova = [["router", "disconnect", router.id, from.id]];
  if (router.external_gateway_info?.network_id !== from.id) {
    return { ...unlinking(linksOn(router, from, topology)), kilonova };
  }
  return {
    requests: [put(`${path}/${router.id}`, { router: { external_gateway_info: {} } })],
    kilonova,
    openstack: [["router", "unset", "--external-gateway", router.id]],
  };
}

/** check throws if the change must not begin. */
function choose(
  title: string,
  verb: string,
  options: Network[],
  change: (chosen: Network) => Change,
  check?: (chosen: Network) => Promise<void>,
) {
  const chosenIn = (values: Values) => options.filter(({ id }) => id === values.text("network"));
  ask({
    title,
    verb,
    body: (
      <Select label="Network" name="network" options={options} hint="An external network is the router's gateway." />
    ),
    change: (values) => combine(chosenIn(values).map(change)),
    run: async (whole, values) => {
      for (const chosen of chosenIn(values)) await check?.(chosen);
      return perform(whole);
    },
  });
}

const describe = ({ destination, nexthop }: Route) => `${destination} via ${nexthop}`;

/** The command `kilonova router delete` does this by itself. */
const routeRemoval = ({ id }: Router, routes: Route[]): Change => ({
  requests: routes.length > 0 ? [put(`${path}/${id}/remove_extraroutes`, { router: { routes } })] : [],
  kilonova: [],
  openstack: routes.map((r) => [
    "router",
    "remove",
    "route",
    `--route=destination=${r.destination},gateway=${r.nexthop}`,
    id,
  ]),
});

const removeRoute = (router: Router) =>
  ask({
    title: `Remove a route of ${router.name || router.id}`,
    verb: "Remove",
    danger: true,
    body: <Select label="Route" name="route" options={router.routes.map(describe)} />,
    change: (values) => {
      const chosen = router.routes.filter((route) => describe(route) === values.text("route"));
      return { ...routeRemoval(router, chosen), kilonova: undefined };
    },
  });

const remove = (router: Router, topology: Topology) =>
  ask({
    title: `Delete the router ${router.name || router.id}?`,
    verb: "Delete",
    danger: true,
    body: <p>Its networks stay, but no longer reach each other or the outside. Its routes are deleted.</p>,
    dependents: <Uses kind="router" id={router.id} />,
    change: () =>
      combine([
        routeRemoval(router, router.routes),
        unlinking(linksOf(router, topology)),
        deletion(path, router.id, "router"),
      ]),
    // A router that cannot be deleted must keep its networks.
    run: async (change) => {
      const [user] = await networking<FloatingIP>("floatingips", { router_id: router.id });
      if (user) throw new Error(`The floating IP ${user.floating_ip_address} needs the router. Detach it first.`);
      const [present] = await networking<Router>("routers", { id: router.id });
      if (`${present?.routes.map(describe)}` !== `${router.routes.map(describe)}`) {
        throw new Error("Its routes have changed. Open this dialog again.");
      }
      return perform(change);
    },
  });

function Actions({ router, topology }: { router: Router; topology: Topology }) {
  const name = router.name || router.id;
  const on = topology.networks.filter((n) => isOn(router, n, topology));
  const others = topology.networks.filter(
    (n) => !on.includes(n) && n.subnets.length > 0 && (n["router:external"] || n.project_id === projectId()),
  );
  return (
    <Menu text="⋯" label={`Actions for ${name}`}>
      <Button
        rule="network/add_router_interface"
        off={others.length === 0 && "The router is on all networks."}
        onClick={() => choose(`Connect a network to ${name}`, "Connect", others, (n) => connection(router, n))}
      >
        Connect a network…
      </Button>
      <Button
        rule="network/remove_router_interface"
        off={on.length === 0 && "The router is on no network."}
        onClick={() =>
          choose(
            `Disconnect a network from ${name}`,
            "Disconnect",
            on,
            (n) => disconnection(router, n, topology),
            (n) => requireUnneeded(linksOn(router, n, topology), topology),
          )
        }
      >
        Disconnect a network…
      </Button>
      {router.routes.length > 0 && (
        <Button rule="network/remove_extraroutes" onClick={() => removeRoute(router)}>
          Remove a route…
        </Button>
      )}
      <Button rule="network/delete_router" onClick={() => remove(router, topology)}>
        Delete…
      </Button>
    </Menu>
  );
}

function List({ topology }: { topology: Topology }) {
  const inside = (router: Router) => [
    ...new Set(linksOf(router, topology).map((link) => nameIn(topology.networks, link.network_id))),
  ];
  return (
    <Table
      label="Routers"
      rows={topology.routers}
      search={(row) => [row.name, row.id, ...inside(row)]}
      empty={
        <Empty
          text="No routers yet. A router joins networks to each other and to the outside."
          command="kilonova router create main"
        />
      }
      columns={{
        Name: (row) => row.name || row.id,
        State: (row) => <State is={row.status} />,
        Gateway: ({ external_gateway_info: gateway }) =>
          gateway && (
            <>
              {nameIn(topology.networks, gateway.network_id)}{" "}
              <span class="muted">{gateway.external_fixed_ips.map(({ ip_address }) => ip_address).join(", ")}</span>
            </>
          ),
        Networks: (row) => inside(row).join(", "),
        Routes: (row) => row.routes.map(describe).join(", "),
        Actions: (row) => <Actions router={row} topology={topology} />,
      }}
    />
  );
}

export function Routers() {
  const loaded = useTopology();
  const { data } = loaded;
  const button = data && (
    <Button look="primary" rule="network/create_router" onClick={() => create(data)}>
      Create a router
    </Button>
  );
  return (
    <Frame title="Routers" create={button}>
      <Await {...loaded}>{(topology) => <List topology={topology} />}</Await>
    </Frame>
  );
}
