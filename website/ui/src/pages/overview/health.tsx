// The answer to "is all well?", and what is wrong.
import type { ComponentChildren } from "preact";
import type { ProblemList } from "../../api/types";
import { count, counted } from "../../format";
import { usePeers } from "../../live/peers";
import { hosts } from "../../live/rows";
import { messageOf } from "../../widgets/page";
import { Problems, toneOf, useProblems } from "./problems";

const verdicts = { good: "All is well", warn: "Running, with warnings", bad: "Needs attention" };

/** The list has the critical problems first. */
const worstOf = ({ problems: [first] }: ProblemList) => (first ? toneOf(first) : "good");

/** children continue the verdict. */
export function Health({ children, beside }: { children: ComponentChildren; beside?: ComponentChildren }) {
  const answer = useProblems();
  if (!answer) return <p class="card health loading">Loading…</p>;
  const { list, error } = answer;
  const tone = list ? worstOf(list) : "bad";
  return (
    <section class={`card health ${tone}`} aria-label="Health">
      <p role="status">
        <span class="sign" aria-hidden="true">
          {tone === "good" ? "✓" : "!"}
        </span>
        <span>
          <strong>{list ? verdicts[tone] : "Health unknown"}</strong>
          {list ? children : `: ${messageOf(error)}`}
        </span>{" "}
        {list && beside}
      </p>
      {list && <Problems list={list} />}
    </section>
  );
}

export function CloudHealth() {
  const { data, error } = usePeers();
  const peers = error ? undefined : data;
  const leader = peers?.find((peer) => peer.leader);
  const facts: string[] = [];
  if (peers)
    facts.push(`${peers.filter(({ health }) => health === "ok").length} of ${counted(peers.length, "server")}`);
  if (hosts.all) {
    const up = hosts.all.filter(({ status }) => status === "up").length;
    const disabled = hosts.all.filter((host) => host.disabled).length;
    facts.push(`${count(up)} of ${counted(hosts.all.length, "host")} up`);
    if (disabled > 0) facts.push(`${count(disabled)} disabled`);
  }
  return (
    <Health beside={leader && <span class="muted">Leader {leader.name}</span>}>
      {facts.length > 0 && `: ${facts.join(", ")}`}.
    </Health>
  );
}
