// The project's networks and routers, and how they are connected.
import type { Change } from "../../api/change";
import { network, networking, networks, type Port } from "../../api/openstack";
import { put } from "../../api/rest";
import { type Named, projectId } from "../../api/session";
import { useLoad } from "../../live/load";
import type { Event } from "../../live/stream";

export interface Subnet extends Named {
  network_id: string;
  cidr: string;
}

export interface Router extends Named {
  status: string;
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
