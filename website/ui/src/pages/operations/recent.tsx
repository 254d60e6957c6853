// The newest operations, and the words for their parts.
import { type Signal, signal } from "@preact/signals";
import { get, query } from "../../api/http";
import { identity } from "../../api/openstack";
import { me, type Named, projectId } from "../../api/session";
import type { Operation } from "../../api/types";
import { age, duration, millis, words } from "../../format";
import { useLoad } from "../../live/load";
import { instances } from "../../live/rows";
import { href } from "../../router";

/** Reads one page, the newest first. Administrators get those of all projects. */
export function useOperations(filter: Record<string, string | number | boolean>) {
  const path = `/v1/operations${query({ ...filter, all_projects: me().admin })}`;
  return useLoad(async () => (await get<{ operations: Operation[] }>(path)).operations, ["operations"], [path], 1000);
}

const names = new Map<string, Signal<string>>();

/** Returns "" until the name is read, and if it cannot be. */
function lookUp(path: string, nameIn: (answer: Partial<Named & Record<"user" | "project", Named>>) => string) {
  let name = names.get(path);
  if (!name) {
    const pending = signal("");
    get<Named>(path).then(
      (answer) => {
        pending.value = nameIn(answer);
      },
      () => {},
    );
    name = pending;
    names.set(path, name);
  }
  return name.value;
}

export function nameOf(kind: "user" | "project", id: string): string {
  const { admin, services, [kind]: own } = me();
  if (own?.id === id) return own.name;
  return id && admin && services.identity ? lookUp(`${identity}/${kind}s/${id}`, (a) => a[kind]?.name ?? "") : "";
}

/** "in shop" for another project than the user's. */
export const inProject = (id?: string) => (id && id !== projectId() ? `in ${nameOf("project", id) || id}` : "");

/** The rows lack deleted instances, whose names the server has for a while. */
export function instanceName(id: string): string {
  if (!instances.all) return "…";
  return instances.find(id)?.name ?? (lookUp(`/v1/instances/${id}`, ({ name }) => name ?? "") || id.slice(0, 8));
}

export const InstanceLink = ({ id }: { id: string }) => <a href={href("instances", id)}>{instanceName(id)}</a>;

/** "confirmResize" is "confirm resize". */
export const kindOf = (kind: string) => words(kind.replace(/[A-Z]/g, " $&").replaceAll("-", " "));

/** A component, so that only it is drawn again every second. */
export const Age = ({ of }: { of: string | number }) => <>{age(of)}</>;

export const Took = ({ operation: op }: { operation: Operation }) =>
  op.finished_at ? duration(millis(op.finished_at) - millis(op.created_at)) : <Age of={op.created_at} />;
