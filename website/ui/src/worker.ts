// Holds one event stream for all tabs, because a browser opens only six connections to a server.
import { follow, type Message } from "./live/stream";

/** What a tab sends when it starts. `owner` differs for another user or project. */
export interface Hello {
  url: string;
  owner: string;
}

const tabs = new Set<MessagePort>();
let current: { owner: string; stop: AbortController; state?: Message } | undefined;

function greet(tab: MessagePort, { url, owner }: Hello) {
  tabs.add(tab);
  if (current?.owner === owner) {
    if (current.state) tab.postMessage(current.state.type === "open" ? { type: "open", fresh: true } : current.state);
    return;
  }
  current?.stop.abort();
  const stream: typeof current = { owner, stop: new AbortController() };
  current = stream;
  const emit = (message: Message) => {
    if (message.type !== "commit") stream.state = message;
    for (const port of tabs) port.postMessage(message);
  };
  void follow(url, emit, stream.stop.signal);
}

self.addEventListener("connect", (event) => {
  for (const tab of (event as MessageEvent).ports) {
    tab.onmessage = ({ data }: MessageEvent<Hello | null>) => (data ? greet(tab, data) : tabs.delete(tab));
  }
});
