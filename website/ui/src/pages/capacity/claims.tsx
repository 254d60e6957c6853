// The state of hosts, and what instances have claimed of them.
import type { HostRow } from "../../api/types";
import { count, gibibytes, mebibytes } from "../../format";
import { Meter, type Tone } from "../../widgets/state";

export const percent = (share: number) => (share > 0 && share < 0.005 ? "< 1 %" : `${Math.round(100 * share)} %`);

export const shareOf = (part: number, whole: number) => (whole > 0 ? part / whole : 0);

/** A host that is blocked is up and enabled, but takes no instances: it is forced down, or fails a check. */
export function stateOf(host: HostRow): { is: string; tone: Tone } {
  if (host.status !== "up") return { is: host.status, tone: host.status === "down" ? "bad" : "warn" };
  if (host.draining) return { is: "draining", tone: "busy" };
  if (host.disabled) return { is: "disabled", tone: "off" };
  return host.schedulable ? { is: "up", tone: "good" } : { is: "blocked", tone: "warn" };
}

const amounts = ["vcpus", "vcpus_claimed", "memory_mib", "memory_claimed_mib", "disk_gib", "disk_claimed_gib"] as const;

export type Amounts = Pick<HostRow, (typeof amounts)[number]>;

export const sumOf = (rows: HostRow[]) =>
  Object.fromEntries(amounts.map((name) => [name, rows.reduce((sum, row) => sum + row[name], 0)])) as Amounts;

export const Claims = ({ of }: { of: Amounts }) => (
  <>
    <Meter label="vCPU" used={of.vcpus_claimed} limit={of.vcpus} unit={count} />
    <Meter label="Memory" used={of.memory_claimed_mib} limit={of.memory_mib} unit={mebibytes} />
    <Meter label="Disk" used={of.disk_claimed_gib} limit={of.disk_gib} unit={gibibytes} />
  </>
);
