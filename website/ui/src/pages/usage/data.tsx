// Reads what hosts have measured, and makes columns of it.
import { useMemo } from "preact/hooks";
import { get, query } from "../../api/http";
import type { HostRow, Usage, UsageList, UsageRow } from "../../api/types";
import { bytes } from "../../format";
import { useLoad } from "../../live/load";

/** The milliseconds between two samples of a host. */
const interval = 15_000;

/** Reads a path after each sample, but not in a hidden tab: each read calls hosts. "" reads nothing. */
export function useSamples<T>(path: string) {
  const read = async (signal: AbortSignal) => {
    if (document.hidden) {
      await new Promise((shown) => document.addEventListener("visibilitychange", shown, { once: true, signal }));
    }
    return path ? get<T>(path) : undefined;
  };
  return useLoad(read, [], [path], 0, () => (path ? interval : 0));
}

/** The length of a list up to which its usage is read unasked. */
export const maxMeasured = 1000;

export type UsageById = Map<string, UsageRow>;

/** The last samples of instances or hosts. It is empty without a filter, and while they cannot be read. */
export function useUsage(of: "instances" | "hosts", filter: Parameters<typeof query>[0] | false): UsageById {
  const { data, error } = useSamples<UsageList>(filter ? `/v1/usage/${of}${query(filter)}` : "");
  return useMemo(() => new Map(error ? [] : data?.rows.map((row) => [row.id, row])), [data, error]);
}

/** Gives a host the CPU and memory of its last sample. */
export function measured(host: HostRow, usage?: UsageRow): HostRow {
  if (!usage) return host;
  const { cpus, cpus_used, memory_used_bytes } = usage;
  return {
    ...host,
    cpu_percent: cpus_used === null || cpus === 0 ? host.cpu_percent : (100 * cpus_used) / cpus,
    memory_used_mib: memory_used_bytes === null ? host.memory_used_mib : memory_used_bytes / 2 ** 20,
  };
}

export const rate = (n: number) => `${bytes(n)}/s`;
export const processors = (n: number) => n.toFixed(2);

const sum = (a: number | null, b: number | null) => (a === null || b === null ? null : a + b);

const measures: [heading: string, read: (usage: Usage) => number | null, format: (n: number) => string][] = [
  ["CPUs", (u) => u.cpus_used, processors],
  ["Memory", (u) => u.memory_used_bytes, bytes],
  ["Disk I/O", (u) => sum(u.disk_read_bytes, u.disk_write_bytes), rate],
  ["Traffic", (u) => sum(u.received_bytes, u.sent_bytes), rate],
];

/** Says whether the parameter sort names a column of usage. */
export const sortsByUsage = (sort: string) => measures.some(([heading]) => heading === sort.replace("-", ""));

type Row = { id: string };

/** Columns for a Grid. The key of a row without a value is -1. */
export const usageColumns = (all: UsageById) =>
  measures.map(([heading, read, format]) => {
    const key = ({ id }: Row) => {
      const usage = all.get(id);
      return (usage && read(usage)) ?? -1;
    };
    const cell = (row: Row) => (key(row) < 0 ? <span class="muted">–</span> : format(key(row)));
    return { heading, width: format === processors ? "4.5rem" : "6rem", key, cell };
  });

/** The same for a Table, from the column with the number first on. */
export function usageTable(all: UsageById, first = 0) {
  const columns = usageColumns(all).slice(first);
  return {
    cells: Object.fromEntries(columns.map(({ heading, cell }) => [heading, cell])),
    amounts: Object.fromEntries(columns.map(({ heading, key }) => [heading, key])),
  };
}
