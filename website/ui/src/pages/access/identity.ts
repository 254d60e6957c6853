// Projects, users and roles, which the Identity API and both commands treat alike.
import { type Change, operands, option } from "../../api/change";
import { ApiError, list } from "../../api/http";
import { identity } from "../../api/openstack";
import type { Named } from "../../api/session";
import type { Values } from "../../widgets/field";

export type Kind = "project" | "user" | "role";

export interface Item extends Named {
  description?: string | null;
  domain_id: string | null;
  enabled?: boolean;
  email?: string;
  options?: { immutable?: boolean };
}

/** Says why the API refuses to change or delete a role or project, if it does. */
export const immutable = ({ name, options }: Item) => !!options?.immutable && `${name} has the option immutable.`;

export const pathOf = (kind: Kind, id?: string) => `${identity}/${kind}s${id ? `/${encodeURIComponent(id)}` : ""}`;

export const listOf = async (kind: Kind) =>
  (await list<Item>(pathOf(kind), `${kind}s`)).sort((a, b) => a.name.localeCompare(b.name));

/** Names are unique only within a domain. */
export const labelOf = ({ name, domain_id }: Item) =>
  domain_id && domain_id !== "default" ? `${name} (domain ${domain_id.slice(0, 8)})` : name;

export const optionsOf = (items: Item[]) => items.map((item) => ({ id: item.id, name: labelOf(item) }));

export function creation(kind: "project" | "role", values: Values): Change {
  const [name, description] = [values.text("name"), values.text("description") || undefined];
  const body = { [kind]: { name, description, domain_id: kind === "project" ? "default" : undefined } };
  return {
    requests: [{ method: "POST", path: pathOf(kind), body }],
    kilonova: [[kind, "create", option("-description", description), operands(name)]],
    openstack: [[kind, "create", option("--description", description), operands(name)]],
  };
}

export const deletion = (kind: Kind, id: string, force = false): Change => ({
  requests: [{ method: "DELETE", path: pathOf(kind, id) }],
  kilonova: [[kind, "delete", force && "-force", id]],
  openstack: [[kind, "delete", id]],
});

export function enabling(kind: "project" | "user", id: string, enabled: boolean): Change {
  const verb = enabled ? "enable" : "disable";
  return {
    requests: [{ method: "PATCH", path: pathOf(kind, id), body: { [kind]: { enabled } } }],
    kilonova: [[kind, verb, id]],
    openstack: [[kind, "set", `--${verb}`, id]],
  };
}

export interface Grant {
  project: string;
  role: string;
  holder: "user" | "group";
  id: string;
  /** The user has agreed that the role counts in all projects. */
  wholeCloud?: boolean;
}

/** The roles that count in all projects. The projects that exist for such users have the same names. */
const cloudWideNames = ["admin", "service"];

export interface Role extends Item {
  /** The role, or one that it implies, gives power over the whole cloud. */
  cloudWide: boolean;
}

export async function listRoles(): Promise<Role[]> {
  type Inference = { prior_role: Named; implies: Named[] };
  // The manager of a domain cannot read the rules. The server does not let such a user grant these roles.
  const inferences = list<Inference>(`${identity}/role_inferences`, "role_inferences").catch((error) => {
    if (error instanceof ApiError && error.status === 403) return [];
    throw error;
  });
  const [roles, rules] = await Promise.all([listOf("role"), inferences]);
  const wide = new Set(roles.filter(({ name }) => cloudWideNames.includes(name.toLowerCase())).map(({ id }) => id));
  // The loop also visits the roles that it adds.
  for (const id of wide) {
    for (const rule of rules) if (rule.implies.some((implied) => implied.id === id)) wide.add(rule.prior_role.id);
  }
  return roles.map((role) => ({ ...role, cloudWide: wide.has(role.id) }));
}

export const isOrdinary = ({ name, domain_id }: Item) => domain_id !== "default" || !cloudWideNames.includes(name);

export const granting = ({ project, role, holder, id, wholeCloud }: Grant, give: boolean): Change => ({
  requests: [{ method: give ? "PUT" : "DELETE", path: `${pathOf("project", project)}/${holder}s/${id}/roles/${role}` }],
  kilonova:
    holder === "user"
      ? [["role", give ? "grant" : "revoke", wholeCloud && "-whole-cloud", `-project=${project}`, role, id]]
      : undefined,
  openstack: [["role", give ? "add" : "remove", `--project=${project}`, `--${holder}=${id}`, role]],
});
