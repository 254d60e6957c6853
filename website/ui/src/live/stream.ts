// Follows the event stream through losses of the connection. It runs in the shared worker, or else in a tab.

export interface Event {
  table: string;
  deleted: boolean;
  entity: Record<string, unknown>;
}

export type Message =
  | { type: "commit"; index: number; events: Event[] }
  /** The stream is open. With `fresh` it continues no earlier one, so all lists must be read again. */
  | { type: "open"; fresh: boolean }
  | { type: "lost"; since: number; unauthorized: boolean };

interface Line {
  index?: number;
  bookmark?: number;
  events?: Event[];
  error?: { kind: string };
}

/** An idle stream sends a bookmark well within this time. */
const silence = 25_000;
const longestPause = 4000;

async function* linesOf(body: ReadableStream<BufferSource>, alive: () => void): AsyncGenerator<Line> {
  const reader = body.pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = ""; ;) {
    const { value, done } = await reader.read();
    if (done) return;
    alive();
    const lines = (rest + value).split("\n");
    rest = lines.pop() ?? "";
    for (const line of lines) if (line) yield JSON.parse(line) as Line;
  }
}

/** Passes the stream at url to emit, until signal is aborted. */
export async function follow(url: string, emit: (message: Message) => void, signal: AbortSignal) {
  let index = 0;
  let since = 0;
  for (let pause = 0; !signal.aborted; pause = Math.min(2 * pause + 250, longestPause)) {
    await new Promise((resolve) => setTimeout(resolve, pause));
    const attempt = new AbortController();
    let timer = 0;
    const alive = () => {
      clearTimeout(timer);
      timer = setTimeout(() => attempt.abort(), silence);
    };
    let status = 0;
    try {
      alive();
      const response = await fetch(index ? `${url}&index=${index}` : url, {
        signal: AbortSignal.any([signal, attempt.signal]),
      });
      status = response.status;
      if (response.ok && response.body) {
        emit({ type: "open", fresh: index === 0 });
        since = 0;
        for await (const line of linesOf(response.body, alive)) {
          if (line.error?.kind === "conflict") status = 409;
          if (line.error) break;
          pause = 0;
          if (line.index && line.index > index) emit({ type: "commit", index: line.index, events: line.events ?? [] });
          index = Math.max(index, line.index ?? line.bookmark ?? 0);
        }
      }
    } catch {
      // The next attempt follows.
    }
    clearTimeout(timer);
    attempt.abort();
    if (status === 409) {
      index = 0; // the server does not have the changes since then
    } else if (!signal.aborted) {
      since ||= Date.now();
      emit({ type: "lost", since, unauthorized: status === 401 });
    }
  }
}
