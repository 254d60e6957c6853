import type { InstanceRow } from "../../api/types";
import { words } from "../../format";
import { State } from "../../widgets/state";

type Status = Pick<InstanceRow, "state" | "task" | "progress">;

/** The state, or what is being done to the instance. */
export const InstanceState = ({ state, task, progress }: Status) =>
  task ? (
    <State is={task} tone="busy">
      {words(task)}
      {progress > 0 && progress < 100 && ` ${progress} %`}
    </State>
  ) : (
    <State is={state} />
  );
