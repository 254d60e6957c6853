// The filter of the list of instances: "state:error host:host-0 web".
import type { InstanceRow } from "../../api/types";

const fields: Record<string, (row: InstanceRow) => string[]> = {
  state: (row) => [row.state, row.task],
  host: (row) => [row.host],
  flavor: (row) => [row.flavor],
  zone: (row) => [row.zone],
  tag: (row) => row.tags,
};

/** The words of a filter, each with its field or "". */
export function termsOf(filter: string): [field: string, value: string][] {
  return filter
    .split(/\s+/)
    .filter(Boolean)
    .map((word) => {
      const [field = "", ...rest] = word.split(":");
      return rest.length > 0 && Object.hasOwn(fields, field) ? [field, rest.join(":")] : ["", word];
    });
}

/** A row must match every word. A field must begin with its value; other words may be anywhere. */
export function matcher(filter: string): (row: InstanceRow) => boolean {
  const tests = termsOf(filter.toLowerCase()).map(([field, value]) => {
    const read = fields[field];
    const within = (text: string) => text.toLowerCase().includes(value);
    return read
      ? (row: InstanceRow) => read(row).some((text) => text.toLowerCase().startsWith(value))
      : (row: InstanceRow) =>
          within(row.name) ||
          row.id.startsWith(value) ||
          within(row.host) ||
          row.addresses.some(within) ||
          row.floating.some(within);
  });
  return (row) => tests.every((test) => test(row));
}
