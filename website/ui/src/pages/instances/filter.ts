// The filter of the list of instances: "state:error host:host-0 web".

import { me } from "../../api/session";
import type { InstanceRow } from "../../api/types";
import { hosts } from "../../live/rows";
import { stateOf } from "./status";

const fields: Record<string, (row: InstanceRow) => string[]> = {
  state: (row) => [stateOf(row), row.task],
  host: (row) => [row.host],
  flavor: (row) => [row.flavor],
  zone: (row) => [row.zone],
  tag: (row) => row.tags,
};

/** The words of a filter, each with its field or "". */
function termsOf(filter: string): [field: string, value: string][] {
  return filter
    .split(/\s+/)
    .filter(Boolean)
    .map((word) => {
      const [field = "", ...rest] = word.split(":");
      return rest.length > 0 && Object.hasOwn(fields, field) ? [field, rest.join(":")] : ["", word];
    });
}

const hostNamed = (name = "") => (me().admin ? hosts.all?.find((host) => host.name.toLowerCase() === name) : undefined);

/** The states that are no beginning of a task. */
const states = ["active", "paused", "suspended", "stopped", "rescued", "resized", "error", "shelved_offloaded"];

/** The parameters of a list that has at least the rows that match. */
export function serverFilter(filter: string) {
  const { "": text, state, host } = Object.fromEntries(termsOf(filter.toLowerCase()));
  return { text, state: states.find((known) => known === state), host: hostNamed(host)?.name };
}

/**
 * A row must match every word. A field must begin with its value, and other words may be anywhere.
 * The whole name of a host means that host: host-1 is not host-17.
 */
export function matcher(filter: string): (row: InstanceRow) => boolean {
  const tests = termsOf(filter.toLowerCase()).map(([field, value]) => {
    if (field === "host" && hostNamed(value)) return (row: InstanceRow) => row.host.toLowerCase() === value;
    const read = fields[field];
    // A pattern needs no lower-case copy of each of 100,000 texts.
    const pattern = new RegExp(value.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&"), "i");
    const within = (text: string) => pattern.test(text);
    return read
      ? (row: InstanceRow) => read(row).some((text) => text.toLowerCase().startsWith(value))
      : (row: InstanceRow) =>
          within(row.name) || row.id.startsWith(value) || within(row.host) || row.addresses.some(within);
  });
  return (row) => tests.every((test) => test(row));
}
