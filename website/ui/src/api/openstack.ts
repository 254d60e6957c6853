// The parts of OpenStack's answers that several pages read, and their lists.
import { get, list, query } from "./http";
import { me, type Named, projectId } from "./session";

export const compute = "/compute/v2.1";
export const network = "/network/v2.0";
export const image = "/image/v2";
export const volume = "/volume/v3";
export const identity = "/identity/v3";

export interface Flavor extends Named {
  vcpus: number;
  ram: number;
  disk: number;
  "os-flavor-access:is_public": boolean;
  extra_specs: Record<string, string>;
}

export interface Image extends Named {
  status: string;
  visibility: string;
  owner: string;
  size: number | null;
  virtual_size: number | null;
  disk_format: string | null;
  min_ram: number;
  min_disk: number;
  protected: boolean;
  /** Of a snapshot. */
  instance_uuid?: string;
  created_at: string;
}

export interface Network extends Named {
  project_id: string;
  status: string;
  shared: boolean;
  "router:external": boolean;
  subnets: string[];
  mtu: number;
  dns_domain?: string;
}

export interface Port extends Named {
  project_id: string;
  network_id: string;
  status: string;
  mac_address: string;
  device_id: string;
  device_owner: string;
  fixed_ips: { ip_address: string; subnet_id: string }[];
  security_groups: string[];
}

export interface FloatingIP {
  id: string;
  floating_ip_address: string;
  floating_network_id: string;
  fixed_ip_address: string | null;
  port_id: string | null;
  port_details: { device_id: string } | null;
  status: string;
}

export interface Keypair {
  name: string;
  fingerprint: string;
  type: string;
}

/** Limits are -1 for none. */
export interface Limits {
  maxTotalInstances: number;
  maxTotalCores: number;
  maxTotalRAMSize: number;
  totalInstancesUsed: number;
  totalCoresUsed: number;
  totalRAMUsed: number;
}

/** The smallest first. */
export const flavors = async () =>
  (await list<Flavor>(`${compute}/flavors/detail`, "flavors")).sort(
    (a, b) => a.ram - b.ram || a.vcpus - b.vcpus || a.disk - b.disk,
  );

export const images = async () => (me().services.image ? list<Image>(`${image}/images?limit=1000`, "images") : []);

/** The image that a form begins with: the wanted one, or else a public one. Snapshots come last. */
export function defaultImage(all: Image[], wanted: string | null): Image | undefined {
  const plain = all.filter(({ instance_uuid }) => !instance_uuid);
  const isPublic = ({ visibility }: Image) => visibility === "public";
  return all.find(({ id }) => id === wanted) ?? plain.find(isPublic) ?? plain[0] ?? all[0];
}

/** The GiB that a disk needs for an image. */
export const leastDisk = ({ min_disk, virtual_size, size }: Image) =>
  Math.max(1, min_disk, Math.ceil((virtual_size ?? size ?? 0) / 2 ** 30));

export const keypairs = async () =>
  (await list<{ keypair: Keypair }>(`${compute}/os-keypairs`, "keypairs")).map((item) => item.keypair);

export const limits = async () => (await get<{ limits: { absolute: Limits } }>(`${compute}/limits`)).limits.absolute;

/** A list of the Network API, which is empty if this server does not have that API. */
export const networking = async <T>(collection: string, filter: Record<string, string>) =>
  me().services.network ? list<T>(`${network}/${collection}${query(filter)}`, collection.replaceAll("-", "_")) : [];

/** Those that the project can use. An administrator's list has all others too. */
export const networks = async (project = projectId()) =>
  (await networking<Network>("networks", {})).filter(
    (n) => n.project_id === project || n.shared || n["router:external"],
  );

/** Those of the project, and those that are shared with the user's project. */
export async function usableGroups(project_id = projectId()) {
  const [own, shared] = await Promise.all([
    networking<Named>("security-groups", { project_id }),
    networking<Named>("security-groups", { shared: "true" }),
  ]);
  return [...own, ...shared.filter((g) => !own.some(({ id }) => id === g.id))];
}

export const floatingIPs = (project = projectId()) => networking<FloatingIP>("floatingips", { project_id: project });
