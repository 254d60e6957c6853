// Numbers and times as people read them.
import { signal } from "@preact/signals";

export const count = (n: number) => n.toLocaleString("en");

/** "1 host", "1,200 hosts". */
export const counted = (n: number, noun: string) => `${count(n)} ${noun}${n === 1 ? "" : "s"}`;

export function bytes(n: number): string {
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
  const power = Math.max(0, Math.min(units.length - 1, Math.floor(Math.log2(Math.abs(n)) / 10)));
  const value = n / 1024 ** power;
  return `${count(Number(value.toFixed(value < 10 ? 1 : 0)))} ${units[power]}`;
}

export const mebibytes = (n: number) => bytes(n * 2 ** 20);
export const gibibytes = (n: number) => bytes(n * 2 ** 30);

export function duration(ms: number): string {
  const s = Math.max(0, ms) / 1000;
  if (s < 10) return `${Number(s.toFixed(s < 1 ? 2 : 1))} s`;
  if (s < 90) return `${Math.round(s)} s`;
  if (s < 90 * 60) return `${Math.round(s / 60)} min`;
  return s < 48 * 3600 ? `${Math.round(s / 3600)} h` : `${Math.round(s / 86400)} d`;
}

/** Milliseconds of a time in Unix seconds, or in the form of any API. Those without a zone are UTC. */
export const millis = (time: string | number | null) =>
  typeof time === "number" ? time * 1000 : Date.parse(/(Z|[+-]\d\d:\d\d)$/.test(time ?? "") ? `${time}` : `${time}Z`);

const tick = signal(0);
setInterval(() => document.hidden || tick.value++, 1000);

/** The time. What uses it is drawn again every second. */
export const now = () => (tick.value >= 0 ? Date.now() : 0);

/** "3 min"; "" for no time. */
export const age = (time: string | number | null) =>
  time ? duration(1000 * Math.round((now() - millis(time)) / 1000)) : "";

export const clock = (ms: number) => new Date(ms).toLocaleTimeString("en-GB");

export const date = (time: string | number | null) => (time ? new Date(millis(time)).toLocaleString("sv") : "");

/** A state of any API as words: SHELVED_OFFLOADED is "shelved offloaded". */
export const words = (state: string) =>
  state
    .replace(/([a-z])([A-Z])/g, "$1 $2")
    .toLowerCase()
    .replaceAll("_", " ");
