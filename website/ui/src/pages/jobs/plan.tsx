// What a submission or a revert would do.
import type { GroupPlan, JobPlan } from "../../api/types";
import { Meter, State } from "../../widgets/state";
import { Differences } from "./parts";

function workOf(group: GroupPlan): string {
  const work = {
    "to create": group.create,
    "to change in place": group.in_place,
    "to resize": group.resize,
    "to rebuild": group.rebuild,
    "to replace": group.replace,
    "to remove": group.remove,
    extra: group.extra,
    drifted: group.drifted,
  };
  const some = Object.entries(work).filter(([, n]) => n > 0);
  return some.map(([what, n]) => `${n} ${what}`).join(", ") || "no instance changes";
}

export function Plan({ name, plan }: { name: string; plan: JobPlan }) {
  const unfit = plan.partial ? "The time ran out before all had a host" : "It does not fit";
  return (
    <>
      <p>
        <strong>{name}</strong>{" "}
        <State is="" tone={plan.fits ? "good" : "warn"}>
          {plan.fits ? (plan.changed ? "All fit" : "Nothing changes") : unfit}
        </State>
      </p>
      <Differences changes={plan.changes ?? []} />
      <ul>
        {(plan.groups ?? []).map((group) => (
          <li key={group.name}>
            <strong>{group.name}:</strong> {workOf(group)}
            {group.unplaced > 0 && `; no room for ${group.unplaced}: ${group.reason}`}
            {group.losses?.map((loss) => (
              <p key={loss}>{loss}</p>
            ))}
            <small class="aside">
              {Object.entries(group.hosts ?? {})
                .slice(0, 10)
                .map(([host, n]) => `${host} ×${n}`)
                .join(", ")}
            </small>
          </li>
        ))}
      </ul>
      {plan.quota_error && <p class="notice bad">{plan.quota_error}</p>}
      <Meter label="Instances of the project at the peak" used={plan.peak_instances} limit={plan.instance_quota} />
    </>
  );
}
