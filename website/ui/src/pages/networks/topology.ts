// The project's networks and routers, and how they are connected.
import type { Change } from "../../api/change";
import { type FloatingIP, network, networking, networks, type Port } from "../../api/openstack";
import { put } from "../../api/rest";
import { type Named, projectId } from "../../api/session";
import { useLoad } from "../../live/load";
import type { Event } from "../../live/stream";

export interface Subnet extends Named {
  network_id: string;
  cidr: string;
}

export interface Route {
  destination: string;
  nexthop: string;
}

export interface Router extends Named {
  status: string;
  routes: Route[];
  external_gateway_info: { network_id: string; external_fixed_ips: { ip_address: string }[] } | null;
}

export const routerInterface = "network:router_interface";

async function read() {
  const [usable, subnets, routers, links] = await Promise.all([
    networks(),
    networking<Subnet>("subnets", {}),
    networking<Router>("routers", { project_id: projectId() }),
    networking<Port>("ports", { device_owner: routerInterface }),
  ]);
  return { networks: usable, external: usable.filter((n) => n["router:external"]), subnets, routers, links };
}

/** links are the ports of routers on their networks. */
export type Topology = Awaited<ReturnType<typeof read>>;

/** Selects the events of one project. An administrator's stream has those of all. */
export const within =
  (project: string, tables: string[]) =>
  ({ table, entity }: Event) =>
    tables.includes(table) && entity.project_id === project;

/** Ports change with every instance. */
export const pace = 1000;

export const useTopology = () =>
  useLoad(read, (event) => event.table === "networks" || within(projectId(), ["routers", "ports"])(event), [], pace);

export const nameIn = (items: Named[], id: string) => items.find((item) => item.id === id)?.name || id;

export const addInterface = (router: string, subnet_id: string) =>
  put(`${network}/routers/${router}/add_router_interface`, { subnet_id });

/** Takes links off their routers. kilonova's commands do that as part of others. */
export const unlinking = (links: Port[]): Change => ({
  requests: links.map(({ id, device_id }) =>
    put(`${network}/routers/${device_id}/remove_router_interface`, { port_id: id }),
  ),
  kilonova: [],
  openstack: links.map(({ id, device_id }) => ["router", "remove", "port", device_id, id]),
});

/** The bits of an IPv4 or IPv6 address in the form that the API prints. */
function bitsOf(address: string): string {
  const binary = (n: number, width: number) => n.toString(2).padStart(width, "0");
  if (!address.includes(":")) return address.replace(/(\d+)\.?/g, (_, part) => binary(Number(part), 8));
  const [head = "", tail = ""] = address
    .split("::")
    .map((half) => half.replace(/(\w+):?/g, (_, part) => binary(Number.parseInt(part, 16), 16)));
  return head.padEnd(128 - tail.length, "0") + tail;
}

function contains({ cidr }: Subnet, address: string): boolean {
  const [first = "", length] = cidr.split("/");
  const [range, bits] = [bitsOf(first), bitsOf(address)];
  return range.length === bits.length && bits.startsWith(range.slice(0, Number(length)));
}

/** Throws if the API would refuse to remove one of the links, so that it does not remove only some. */
export async function requireUnneeded(links: Port[], { subnets }: Topology) {
  for (const { device_id, fixed_ips } of links) {
    const linked = subnets.filter(({ id }) => fixed_ips.some(({ subnet_id }) => subnet_id === id));
    const isBehind = (address: string | null) => address && linked.some((subnet) => contains(subnet, address));
    const [router] = await networking<Router>("routers", { id: device_id });
    const route = router?.routes.find(({ nexthop }) => isBehind(nexthop));
    if (route) throw new Error(`The route to ${route.destination} needs the connection. Remove it first.`);
    const floating = await networking<FloatingIP>("floatingips", { router_id: device_id });
    const user = floating.find(({ fixed_ip_address }) => isBehind(fixed_ip_address));
    if (user) throw new Error(`The floating IP ${user.floating_ip_address} needs the connection. Detach it first.`);
  }
}
