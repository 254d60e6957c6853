import { useEffect, useState } from "preact/hooks";
import { changesMade } from "../api/change";
import { listen } from "./connection";
import type { Event } from "./stream";

export interface Loaded<T> {
  /** undefined before the first answer. After an error it is the last one. */
  data?: T;
  error?: unknown;
}

/** Tables of the event stream, or a test of its events. */
export type Watch = string[] | ((event: Event) => boolean);

/** The shortest time between two reads that events cause. */
const pause = 400;

/**
 * Calls read, and again when an event, a change by this tab or a gap in the stream may have outdated its result.
 * Other keys are another question: they drop the old answer, and abort the signal.
 * A costly read has a pace: events then cause at most one read in that many milliseconds.
 * For what changes without events, expiry returns the milliseconds after which to read again, or 0.
 */
export function useLoad<T>(
  read: (signal: AbortSignal) => Promise<T>,
  watch: Watch = [],
  keys: unknown[] = [],
  pace = 0,
  expiry?: (data: T) => number,
): Loaded<T> {
  const key = JSON.stringify(keys);
  const [loaded, setLoaded] = useState<Loaded<T> & { key?: string }>({});
  useEffect(() => {
    const stop = new AbortController();
    let running = false;
    let outdated = false;
    let expiring = 0;
    let lifetime = 0;
    const load = async () => {
      outdated = true;
      if (running) return;
      for (running = true; outdated && !stop.signal.aborted;) {
        outdated = false;
        const result = await read(stop.signal).then(
          (data) => ({ data, error: undefined }),
          (error: unknown) => ({ error }),
        );
        if (!stop.signal.aborted) setLoaded((old) => ({ ...(old.key === key ? old : {}), ...result, key }));
        if ("data" in result) lifetime = expiry?.(result.data) ?? 0; // after an error the last one applies
        if (outdated) await new Promise((resolve) => setTimeout(resolve, pause));
      }
      running = false;
      clearTimeout(expiring);
      if (lifetime > 0 && !stop.signal.aborted) expiring = setTimeout(load, lifetime);
    };
    let timer = 0;
    let due = 0;
    const loadPaced = () => {
      timer ||= setTimeout(
        () => {
          [timer, due] = [0, Date.now() + pace];
          void load();
        },
        Math.max(0, due - Date.now()),
      );
    };
    const matters = typeof watch === "function" ? watch : (event: Event) => watch.includes(event.table);
    const ends = [
      changesMade.subscribe(load),
      listen((message) => {
        if (message.type === "commit" ? message.events.some(matters) : message.type === "open") loadPaced();
      }),
    ];
    return () => {
      stop.abort();
      clearTimeout(timer);
      clearTimeout(expiring);
      for (const end of ends) end();
    };
  }, [key]);
  return loaded.key === key ? loaded : {};
}
