// Projects, users and roles, which the Identity API and both commands treat alike.
import { type Change, operands, option } from "../../api/change";
import { list } from "../../api/http";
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
}

export const granting = ({ project, role, holder, id }: Grant, give: boolean): Change => ({
  requests: [{ method: give ? "PUT" : "DELETE", path: `${pathOf("project", project)}/${holder}s/${id}/roles/${role}` }],
  kilonova: holder === "user" ? [["role", give ? "grant" : "revoke", `-project=${project}`, role, id]] : undefined,
  openstack: [["role", give ? "add" : "remove", `--project=${project}`, `--${holder}=${id}`, role]],
});
