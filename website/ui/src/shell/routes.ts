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
];

/** The pages that the user has. */
export const routes = () =>
  all.filter(({ operator, service }) => (!operator || me().admin) && (!service || me().services[service]));
