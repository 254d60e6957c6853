// The quotas of a project in the three services that have some.
import type { Change } from "../../api/change";
import { get } from "../../api/http";
import { compute, network, volume } from "../../api/openstack";
import { me, type Named } from "../../api/session";
import { useLoad } from "../../live/load";
import { Button } from "../../widgets/button";
import { ask } from "../../widgets/dialog";
import { Input, type Values } from "../../widgets/field";
import { Await, Card } from "../../widgets/page";
import { Meter } from "../../widgets/state";

interface Service {
  title: string;
  needs?: "network" | "volume";
  rule: string;
  /** Is followed by the id of the project, and by usage for reading. */
  path: string;
  usage: string;
  key: string;
  /** flag is that of `openstack quota set`. */
  quotas: [name: string, label: string, flag: string][];
}

const services: Service[] = [
  {
    title: "Compute",
    rule: "os_compute_api:os-quota-sets:update",
    path: `${compute}/os-quota-sets/`,
    usage: "/detail",
    key: "quota_set",
    quotas: [
      ["instances", "Instances", "instances"],
      ["cores", "vCPUs", "cores"],
      ["ram", "Memory in MiB", "ram"],
      ["server_groups", "Server groups", "server-groups"],
    ],
  },
  {
    title: "Network",
    needs: "network",
    rule: "network/update_quota",
    path: `${network}/quotas/`,
    usage: "/details",
    key: "quota",
    quotas: [
      ["network", "Networks", "networks"],
      ["subnet", "Subnets", "subnets"],
      ["port", "Ports", "ports"],
      ["router", "Routers", "routers"],
      ["floatingip", "Floating IPs", "floating-ips"],
      ["security_group", "Security groups", "secgroups"],
      ["security_group_rule", "Security group rules", "secgroup-rules"],
    ],
  },
  {
    title: "Volume",
    needs: "volume",
    rule: "volume/volume_extension:quotas:update",
    path: `${volume}/os-quota-sets/`,
    usage: "?usage=true",
    key: "quota_set",
    quotas: [
      ["volumes", "Volumes", "volumes"],
      ["gigabytes", "Size in GiB", "gigabytes"],
      ["snapshots", "Snapshots", "snapshots"],
    ],
  },
];

type Usage = Record<string, { limit: number; in_use?: number; used?: number }>;

/** Sets only the limits that differ, so that the others keep following the defaults. */
function setting({ path, key, quotas }: Service, id: string, usage: Usage, values: Values): Change {
  const changed = quotas
    .filter(([name]) => values.text(name) !== "" && values.number(name) !== usage[name]?.limit)
    .map(([name, , flag]) => ({ name, flag, limit: values.number(name) }));
  if (changed.length === 0) return { requests: [] };
  const body = { [key]: Object.fromEntries(changed.map(({ name, limit }) => [name, limit])) };
  return {
    requests: [{ method: "PUT", path: path + id, body }],
    kilonova: [["quota", "set", id, changed.map(({ name, limit }) => `${name}=${limit}`)]],
    openstack: [["quota", "set", changed.map(({ flag, limit }) => `--${flag}=${limit}`), id]],
  };
}

const edit = (service: Service, project: Named, usage: Usage) =>
  ask({
    title: `${service.title} quotas of ${project.name}`,
    verb: "Save",
    body: (
      <>
        <p class="muted">The limit -1 is none.</p>
        <div class="pair">
          {service.quotas.map(([name, label]) => (
            <Input key={name} {...{ name, label }} type="number" min={-1} required defaultValue={usage[name]?.limit} />
          ))}
        </div>
      </>
    ),
    change: (values) => setting(service, project.id, usage, values),
  });

function ServiceQuotas({ service, project }: { service: Service; project: Named }) {
  const { title, rule, path, key, quotas } = service;
  const loaded = useLoad(
    async () => (await get<Record<string, Usage>>(path + project.id + service.usage))[key],
    ({ entity }) => entity.project_id === project.id,
    [],
    3000,
  );
  const { data } = loaded;
  const tools = data && (
    <Button rule={rule} label={`Edit ${title.toLowerCase()} quotas`} onClick={() => edit(service, project, data)}>
      Edit…
    </Button>
  );
  return (
    <Card title={`${title} quotas`} tools={tools}>
      <Await {...loaded}>
        {(usage) =>
          quotas.map(([name, label]) => {
            const { limit = -1, in_use, used } = usage?.[name] ?? {};
            return <Meter key={name} label={label} used={in_use ?? used ?? 0} limit={limit} />;
          })
        }
      </Await>
    </Card>
  );
}

export const Quotas = ({ project }: { project: Named }) => (
  <div class="columns thirds">
    {services
      .filter(({ needs }) => !needs || me().services[needs])
      .map((service) => (
        <ServiceQuotas key={service.title} service={service} project={project} />
      ))}
  </div>
);
