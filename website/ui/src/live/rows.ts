// Instances and hosts are held in the tab, and kept current by the event stream.
import { batch, signal } from "@preact/signals";
import { query, respond } from "../api/http";
import { me } from "../api/session";
import type { HostRow, InstanceRow } from "../api/types";
import { listen, lostSince } from "./connection";
import type { Message } from "./stream";

/** Beyond this the server has to filter. */
export const maxRows = 100_000;
const firstRows = 200;
const retryPause = 2000;

/** Reads a list with view=columns. */
export async function readRows<Row>(table: string, filter: Record<string, string | number | undefined>) {
  const all_projects = table === "instances" && me().admin && !filter.project;
  const response = await respond({
    method: "GET",
    path: `/v1/${table}${query({ view: "columns", all_projects, ...filter })}`,
  });
  const { total, columns } = (await response.json()) as { total: number; columns: Record<string, unknown[]> };
  const entries = Object.entries(columns);
  const rows = (columns.id ?? []).map((_, i) => {
    const row: Record<string, unknown> = {};
    for (const [name, values] of entries) row[name] = values[i];
    return row as Row;
  });
  return { rows, total, index: Number(response.headers.get("X-Kilonova-Index")) };
}

type Commit = Extract<Message, { type: "commit" }>;

class Rows<Row extends { id: string }> {
  /** The newest first; undefined until the first answer. */
  private readonly list = signal<Row[]>();
  /** The number of rows that the server has and the tab has not. */
  readonly missing = signal(0);
  readonly error = signal<unknown>();
  private byId = new Map<string, Row>();
  private index = 0;
  private started = false;
  /** The commits that have arrived during the newest read. */
  private meanwhile?: Commit[];

  constructor(private readonly table: string) {}

  /** The first use loads them. */
  get all(): Row[] | undefined {
    if (!this.started) this.start();
    return this.list.value;
  }

  find(id: string): Row | undefined {
    return this.all && this.byId.get(id);
  }

  private start() {
    this.started = true;
    // A short list shows at once. The whole one must be newer than the beginning of the stream.
    let reading: Promise<unknown> = this.read(firstRows);
    let complete = false;
    const readAll = () => {
      reading = reading.then(async () => {
        if (complete || lostSince.peek() !== 0) return;
        complete = true; // unless the stream begins anew meanwhile
        if (await this.read(maxRows)) return;
        complete = false;
        setTimeout(readAll, retryPause);
      });
    };
    readAll();
    listen((message) => {
      if (message.type === "open") {
        complete &&= !message.fresh;
        readAll();
      }
      if (message.type !== "commit") return;
      this.meanwhile?.push(message);
      if (this.apply(message)) this.publish();
    });
  }

  /** Reports whether it has succeeded. */
  private async read(limit: number): Promise<boolean> {
    this.meanwhile = [];
    try {
      const { rows, total, index } = await readRows<Row>(this.table, { limit });
      this.byId = new Map(rows.toReversed().map((row) => [row.id, row]));
      this.index = index;
      for (const commit of this.meanwhile) this.apply(commit);
      batch(() => {
        this.missing.value = total - rows.length;
        this.error.value = undefined;
        this.list.value = [];
        this.publish();
      });
    } catch (error) {
      this.error.value = error;
    }
    this.meanwhile = undefined;
    return !this.error.peek();
  }

  private apply({ index, events }: Commit): boolean {
    const own = index > this.index ? events.filter((event) => event.table === this.table) : [];
    for (const { entity, deleted } of own) {
      const row = entity as Row;
      if (deleted) this.byId.delete(row.id);
      else this.byId.set(row.id, row);
    }
    return own.length > 0;
  }

  private publish() {
    if (this.list.peek()) this.list.value = [...this.byId.values()].reverse();
  }
}

export const instances = new Rows<InstanceRow>("instances");
/** For administrators. */
export const hosts = new Rows<HostRow>("hosts");
