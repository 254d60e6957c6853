// What is under way, and the last changes.
import { me } from "../../api/session";
import type { Operation } from "../../api/types";
import { count, date, words } from "../../format";
import type { Loaded } from "../../live/load";
import { hosts } from "../../live/rows";
import { href } from "../../router";
import { Await, Card, Empty } from "../../widgets/page";
import { State } from "../../widgets/state";
import { Age, InstanceLink, kindOf, nameOf, Took, useOperations } from "../operations/recent";

const shown = 5;
export const maxRunning = 100;

export const useRunning = () => useOperations({ active: true, limit: maxRunning });

function Line({ operation: op }: { operation: Operation }) {
  const host = me().admin && !op.finished_at && hosts.find(op.host_id)?.name;
  const user = nameOf("user", op.user_id);
  return (
    <li>
      <span>
        <InstanceLink id={op.instance_id} /> {kindOf(op.kind)} {user && <span class="muted">by {user}</span>}
      </span>{" "}
      <State is={op.status}>{op.finished_at ? op.status : words(op.step) + (host ? ` on ${host}` : "")}</State>{" "}
      <span class="muted" title={date(op.created_at)}>
        {op.finished_at ? (
          <>
            <Age of={op.finished_at} /> ago
          </>
        ) : (
          <Took operation={op} />
        )}
      </span>
    </li>
  );
}

const Lines = ({ of, none }: { of: Operation[]; none: string }) =>
  of.length === 0 ? (
    <Empty text={none} />
  ) : (
    <ul class="feed">
      {of.slice(0, shown).map((op) => (
        <Line key={op.id} operation={op} />
      ))}
    </ul>
  );

export function Activity({ running }: { running: Loaded<Operation[]> }) {
  const recent = useOperations({ limit: 6 * shown });
  const n = running.data?.length ?? 0;
  const amount = n === maxRunning ? `${n} or more` : count(n);
  const tools = me().admin ? <a href={`${href("operations")}?state=running`}>{amount} running</a> : amount;
  return (
    <div class="columns even">
      <Card title="Under way" tools={n > 0 && tools}>
        <Await {...running}>{(all) => <Lines of={all.toReversed()} none="All operations have finished." />}</Await>
      </Card>
      <Card title="Last changes" tools={me().admin && <a href={href("operations")}>All operations</a>}>
        <Await {...recent}>
          {(all) => <Lines of={all.filter((op) => op.finished_at)} none="Finished operations appear here." />}
        </Await>
      </Card>
    </div>
  );
}
