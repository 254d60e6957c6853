// Where instances would go, and why not.
import { ApiError, send } from "../../api/http";
import type { Flavor } from "../../api/openstack";
import type { Explanation, Plan, PlanRequest } from "../../api/types";
import { count, counted, gibibytes, mebibytes } from "../../format";
import { useLoad } from "../../live/load";

export const sizeOf = ({ vcpus, ram, disk }: Pick<Flavor, "vcpus" | "ram" | "disk">) =>
  `${counted(vcpus, "vCPU")}, ${mebibytes(ram)}${disk ? `, ${gibibytes(disk)} disk` : ""}`;

/** A plan changes nothing. */
export const plan = (body: PlanRequest, signal: AbortSignal) =>
  send<Plan>({ method: "PUT", path: "/v1/plan", body, signal });

/** Plans cost the server time, so only this many of the smallest flavors are tried. */
const maxTried = 16;

/** Shortens the API's refusal of a flavor. */
function obstacleIn({ message }: ApiError): string {
  const part = /^Flavor's (disk|memory) is/.exec(message)?.[1];
  if (part) return `${part} too small for this image`;
  return /quota/i.test(message) ? "over the quota" : message;
}

function obstacleOf({ fits, quota_allows }: Plan): string {
  if (fits) return "";
  return quota_allows < 1 ? "over the quota" : "no host can take it";
}

/** Says for each flavor, by its id, why one instance of it would not be built, or "". */
export const useObstacles = (flavors: Flavor[] | undefined, request: Omit<PlanRequest, "flavor_id">) =>
  useLoad(
    async (signal) => {
      const obstacles: Record<string, string> = {};
      for (const { id } of flavors?.slice(0, maxTried) ?? []) {
        try {
          obstacles[id] = obstacleOf(await plan({ ...request, flavor_id: id }, signal));
        } catch (error) {
          if (!(error instanceof ApiError && [400, 403].includes(error.status))) throw error;
          obstacles[id] = obstacleIn(error);
        }
      }
      return obstacles;
    },
    [],
    [flavors?.map(({ id }) => id), request],
  ).data;

/** What the filters with less telling names look at. */
const meanings: Record<string, string> = {
  PlacementCapacity: "too little free vCPU, memory or disk",
  ComputeFilter: "down or disabled",
  AvailabilityZoneFilter: "in another zone",
  ServerGroupAntiAffinityFilter: "has a member of the server group",
  ServerGroupAffinityFilter: "the server group is elsewhere",
};

export function Refusals({ explanation: { hosts, refused } }: { explanation: Explanation }) {
  const total = refused.reduce((sum, refusal) => sum + refusal.count, 0);
  if (total === 0) return hosts === 0 ? <p>The cloud has no hosts.</p> : null;
  return (
    <>
      <p>
        {count(total)} of {counted(hosts, "host")} refused:
      </p>
      <ul>
        {refused.map(({ filter, count: n, example }) => (
          <li key={filter}>
            <strong>{filter}</strong> {count(n)} <span class="muted">{example || meanings[filter]}</span>
          </li>
        ))}
      </ul>
    </>
  );
}

const maxHosts = 8;

/** Operators also see the hosts, and what would make the rest fit. */
export function Placement({
  plan: { placed, count: wanted, quota_allows, hosts, refusal, explanation, remedies },
}: {
  plan: Plan;
}) {
  const where = hosts?.slice(0, maxHosts).map(({ host, count: n }) => `${host} ×${n}`) ?? [];
  const fit = Math.min(placed, quota_allows);
  const cures = remedies?.flatMap(({ quota, enable_hosts, add_hosts, migrations }) => [
    ...(quota
      ? [
          `a quota of ${Object.entries(quota)
            .map(([name, limit]) => `${count(limit)} ${name}`)
            .join(", ")}`,
        ]
      : []),
    ...(enable_hosts ? [`enabling ${enable_hosts.join(", ")}`] : []),
    ...(add_hosts ? [`${counted(add_hosts.count, "more host")} like ${add_hosts.like}`] : []),
    ...(migrations ? [`migrating ${counted(migrations.length, "instance")}`] : []),
  ]);
  return (
    <>
      <p class={`notice ${fit < wanted ? "warn" : "good"}`} role="status">
        <strong>
          {count(fit)} of {count(wanted)} fit
        </strong>
        {where.length > 0 && `: ${where.join(", ")}${(hosts?.length ?? 0) > maxHosts ? ", …" : ""}`}
      </p>
      {refusal && <p>{refusal}</p>}
      <Refusals explanation={explanation} />
      {!!cures?.length && <p>All would fit with {cures.join("; ")}.</p>}
    </>
  );
}
