import type { ComponentType } from "preact";
import { me, type Session } from "../api/session";
import { InstancePages } from "../pages/instances/pages";
import { Overview } from "../pages/overview";

/** A page gets the parts of its path after the first. */
export type PageComponent = ComponentType<{ path: string[] }>;

export interface Route {
  /** The first part of its path. */
  name: string;
  title: string;
  /** Follows "g". */
  key: string;
  /** For administrators. */
  operator?: boolean;
  service?: keyof Session["services"];
  page?: PageComponent;
  /** Fetches a page that is not part of the first script. */
  load?: () => Promise<{ default: PageComponent }>;
}

const all: Route[] = [
  { name: "", title: "Overview", key: "v", page: Overview },
  { name: "instances", title: "Instances", key: "i", page: InstancePages },
  { name: "images", title: "Images", key: "m", service: "image", load: () => import("../pages/images") },
  { name: "flavors", title: "Flavors", key: "f", load: () => import("../pages/flavors") },
  { name: "networks", title: "Networks", key: "n", service: "network", load: () => import("../pages/networks") },
  { name: "volumes", title: "Volumes", key: "d", service: "volume", load: () => import("../pages/volumes") },
  { name: "buckets", title: "Buckets", key: "u", service: "objects", load: () => import("../pages/buckets") },
  { name: "backups", title: "Backups", key: "b", load: () => import("../pages/backups") },
  { name: "kept-disks", title: "Kept disks", key: "e", load: () => import("../pages/kept_disks") },
  { name: "jobs", title: "Jobs", key: "j", load: () => import("../pages/jobs") },
  { name: "server-groups", title: "Server groups", key: "s", load: () => import("../pages/server_groups") },
  { name: "keys", title: "Keys", key: "k", load: () => import("../pages/keys") },
  { name: "project", title: "Project", key: "p", load: () => import("../pages/project") },
  { name: "hosts", title: "Hosts", key: "h", operator: true, load: () => import("../pages/capacity") },
  { name: "operations", title: "Operations", key: "o", operator: true, load: () => import("../pages/operations") },
  { name: "cluster", title: "Cluster", key: "r", operator: true, load: () => import("../pages/cluster") },
  {
    name: "access",
    title: "Access",
    key: "a",
    operator: true,
    service: "identity",
    load: () => import("../pages/access"),
  },
];

/** The pages that the user has. */
export const routes = () =>
  all.filter(({ operator, service }) => (!operator || me().admin) && (!service || me().services[service]));
