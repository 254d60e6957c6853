import { type Change, option, type Words } from "../../api/change";
import { get, query, send } from "../../api/http";
import { put } from "../../api/rest";
import type { Job, JobGroup, JobPlan, SlotLog } from "../../api/types";
import { go, href } from "../../router";
import { Button } from "../../widgets/button";
import { ask, closeDialog, show } from "../../widgets/dialog";
import { Check, Input, linesOf, pairsOf, TextArea } from "../../widgets/field";
import { jobPath, otherProject } from "./parts";
import { Plan } from "./plan";

/** An action below a job, which has the same name as its command. words follow that name. */
const action = (name: string, verb: string, body: unknown, words: Words): Change => ({
  requests: [put(`${jobPath(name)}/${verb}`, body)],
  kilonova: [["job", verb, ...words]],
});

const orders = {
  Promote: "The other slots get the version of the canaries.",
  Pause: "No further slot is changed, and the deadlines stop. Changes that have begun go on.",
  Resume: "The deployment goes on.",
  Fail: "The deployment ends. The job goes back to its last stable version, unless its file turns auto_revert off.",
};

export type Order = keyof typeof orders;

export const askOrder = ({ name, version }: Job, order: Order) =>
  ask({
    title: `${order} version ${version} of ${name}?`,
    verb: order,
    danger: order === "Fail",
    body: <p>{orders[order]}</p>,
    // With the version, the servers refuse the order if somebody has submitted another one since.
    change: () => ({
      requests: [put(`${jobPath(name)}/${order.toLowerCase()}${query({ version })}`)],
      kilonova: [["job", order.toLowerCase(), name, `${version}`]],
    }),
  });

export async function askRevert({ name }: Job, version: number) {
  const plan = await send<JobPlan>(put(`${jobPath(name)}/revert-plan`, { version }));
  const { check_index } = plan;
  ask({
    title: `Revert ${name} to version ${version}?`,
    verb: "Revert",
    danger: plan.groups?.some(({ losses }) => losses?.length),
    body: (
      <>
        <p>A copy of that version is deployed as a new one. The job then acts as you.</p>
        <Plan name={name} plan={plan} />
      </>
    ),
    change: () => action(name, "revert", { version, check_index }, [`-check-index=${check_index}`, name, `${version}`]),
  });
}

export const askScale = ({ name }: Job, group: JobGroup) =>
  ask({
    title: `Scale ${group.name}`,
    verb: "Scale",
    body: (
      <Input
        label="Count"
        name="count"
        type="number"
        min={0}
        defaultValue={`${group.count}`}
        hint="A smaller count deletes the slots with the highest indexes, with their instances and ports."
        required
      />
    ),
    change: (values) => {
      const count = values.number("count");
      return action(name, "scale", { group: group.name, count }, [name, group.name, `${count}`]);
    },
  });

export const askRestart = ({ name }: Job, slot?: string) =>
  ask({
    title: `Restart ${slot ?? name}?`,
    verb: "Restart",
    body: (
      <>
        <p>{slot ? "Its guest reboots" : "All guests reboot"} within the budget.</p>
        <Check label="Use new instances, which loses the local disks" name="replace" />
      </>
    ),
    change: (values) => {
      const replace = values.checked("replace");
      return action(name, "restart", { slot, replace }, [replace && "-replace", name, slot]);
    },
  });

export const askDispatch = ({ name }: Job) =>
  ask({
    title: `Start a run of ${name}`,
    verb: "Dispatch",
    body: <TextArea label="Parameters" name="parameters" rows={3} hint="A NAME=VALUE on each line." />,
    change: (values) => {
      const text = values.text("parameters");
      return action(name, "dispatch", { parameters: pairsOf(text) }, [
        linesOf(text).map((pair) => `-meta=${pair}`),
        name,
      ]);
    },
  });

export function askStop(job: Job) {
  const { name } = job;
  const project = otherProject(job);
  let purge = false;
  ask({
    title: `Stop ${name}?`,
    verb: "Stop",
    danger: true,
    body: (values) => (
      <>
        <p>
          Its instances are deleted with their local disks. The slots keep their addresses and volumes, and root volumes
          go to Kept disks.
        </p>
        <Check label="Also delete the ports, the floating IPs and the job itself" name="purge" />
        {values.checked("purge") && <Check label="Also delete the volumes" name="volumes" />}
      </>
    ),
    change: (values) => {
      purge = values.checked("purge");
      const volumes = purge && values.checked("volumes");
      return {
        requests: [{ method: "DELETE", path: jobPath(name) + query({ project, purge, volumes }) }],
        kilonova: [["job", "stop", option("-project", project), purge && "-purge", volumes && "-volumes", name]],
      };
    },
    done: () => purge && go(href("jobs")),
  });
}

export async function showLog(job: Job, slot: string) {
  const { output, offset } = await get<SlotLog>(
    `${jobPath(job.name)}/slots/${slot}/log${query({ project: otherProject(job), tail: 5000 })}`,
  );
  show(
    `${offset === undefined ? "Console" : "Output"} of ${slot}`,
    <>
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must be able to scroll it */}
      <pre class="log" tabIndex={0}>
        {output || "The guest has printed nothing."}
      </pre>
      <div class="buttons">
        <Button onClick={closeDialog}>Close</Button>
      </div>
    </>,
    "wide",
  );
}
