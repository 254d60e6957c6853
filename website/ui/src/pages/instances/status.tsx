import type { InstanceRow } from "../../api/types";
import { words } from "../../format";
import { State } from "../../widgets/state";

type Status = Pick<InstanceRow, "state" | "task" | "progress" | "host_down">;

/** The state by which to sort, filter and count. Only its host knows whether a guest runs. */
export const stateOf = ({ state, host_down }: Status) => (host_down && state !== "error" ? "unknown" : state);

/** The state, or what is being done to the instance. */
export function InstanceState(status: Status) {
  const { state, task, progress } = status;
  if (stateOf(status) === "unknown") return <State is={`${task || "unknown"}: host down`} tone="warn" />;
  if (!task) return <State is={state} />;
  return (
    <State is={task} tone="busy">
      {words(task)}
      {progress > 0 && progress < 100 && ` ${progress} %`}
    </State>
  );
}
