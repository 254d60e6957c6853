import { useEffect, useState } from "preact/hooks";
import { changesMade } from "../api/change";
import { list } from "../api/http";
import type { Peer } from "../api/types";
import type { Loaded } from "./load";

const interval = 10_000;

/** Raft's peers. Their health has no events, so a visible tab reads it again and again. */
export function usePeers(): Loaded<Peer[]> {
  const [loaded, setLoaded] = useState<Loaded<Peer[]>>({});
  useEffect(() => {
    let running = false;
    const read = async () => {
      if (running || document.hidden) return;
      running = true;
      await list<Peer>("/v1/operator/raft/peers", "peers").then(
        (data) => setLoaded({ data }),
        (error: unknown) => setLoaded(({ data }) => ({ data, error })),
      );
      running = false;
    };
    const timer = setInterval(read, interval);
    const end = changesMade.subscribe(read);
    document.addEventListener("visibilitychange", read);
    return () => {
      clearInterval(timer);
      end();
      document.removeEventListener("visibilitychange", read);
    };
  }, []);
  return loaded;
}
