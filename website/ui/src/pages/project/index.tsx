// The project's quotas with their usage, and the user's credentials for it.
import { get } from "../../api/http";
import { image, limits, network, volume } from "../../api/openstack";
import { me, projectId } from "../../api/session";
import { gibibytes, mebibytes } from "../../format";
import { useLoad } from "../../live/load";
import { Await, Card, Empty, Facts, Page } from "../../widgets/page";
import { Meter } from "../../widgets/state";
import { Credentials } from "./credentials";

type Usage = Parameters<typeof Meter>[0];

async function computeUsage(): Promise<Usage[]> {
  const quota = await limits();
  return [
    { label: "Instances", used: quota.totalInstancesUsed, limit: quota.maxTotalInstances },
    { label: "vCPUs", used: quota.totalCoresUsed, limit: quota.maxTotalCores },
    { label: "Memory", used: quota.totalRAMUsed, limit: quota.maxTotalRAMSize, unit: mebibytes },
  ];
}

/** Returns the meters of those resources that an answer has. used is the name of that field in the API. */
function metersOf<Used extends string>(
  answer: Record<string, Record<Used | "limit", number>>,
  used: Used,
  wanted: [resource: string, label: string, unit?: Usage["unit"]][],
): Usage[] {
  return wanted.flatMap(([resource, label, unit]) => {
    const quota = answer[resource];
    return quota ? [{ label, unit, used: quota[used], limit: quota.limit }] : [];
  });
}

type Answer<Key extends string, Used extends string> = Record<Key, Record<string, Record<Used | "limit", number>>>;

async function networkUsage() {
  const { quota } = await get<Answer<"quota", "used">>(`${network}/quotas/${projectId()}/details`);
  return metersOf(quota, "used", [
    ["floatingip", "Floating IPs"],
    ["network", "Networks"],
    ["router", "Routers"],
    ["port", "Ports"],
    ["security_group", "Security groups"],
    ["security_group_rule", "Rules"],
  ]);
}

async function volumeUsage() {
  const { quota_set } = await get<Answer<"quota_set", "in_use">>(`${volume}/os-quota-sets/${projectId()}?usage=true`);
  return metersOf(quota_set, "in_use", [
    ["volumes", "Volumes"],
    ["snapshots", "Snapshots"],
    ["gigabytes", "Space", gibibytes],
    ["backups", "Backups"],
  ]);
}

async function imageUsage() {
  const { usage } = await get<Answer<"usage", "usage">>(`${image}/info/usage`);
  return metersOf(usage, "usage", [
    ["image_count_total", "Images"],
    ["image_size_total", "Space", mebibytes],
  ]);
}

const Quota = ({ title, read, tables }: { title: string; read: () => Promise<Usage[]>; tables: string[] }) => (
  <Card title={title}>
    <Await {...useLoad(read, tables)}>
      {(meters) => meters.map((meter) => <Meter key={meter.label} {...meter} />)}
    </Await>
  </Card>
);

const networkTables = ["networks", "ports", "routers", "floating_ips", "security_groups"];

export default function Project() {
  const { project, user, roles, region, auth_url, services } = me();
  if (!project) {
    return (
      <Page title="Project">
        <Empty text="You have a role in no project. An administrator gives you one." />
      </Page>
    );
  }
  const facts = {
    Id: <code>{project.id}</code>,
    You: `${user.name}, with the roles ${roles.join(", ")}`,
    Region: region,
    "Identity API": <code>{auth_url}</code>,
  };
  return (
    <Page title={`Project ${project.name}`}>
      <div class="columns quotas">
        <Quota title="Compute" read={computeUsage} tables={["instances"]} />
        {services.network && <Quota title="Network" read={networkUsage} tables={networkTables} />}
        {services.volume && <Quota title="Volumes" read={volumeUsage} tables={["volumes", "volume_snapshots"]} />}
        {services.image && <Quota title="Images" read={imageUsage} tables={["images"]} />}
      </div>
      {services.identity ? (
        <Credentials />
      ) : (
        <Card title="Credentials">
          <Empty text="This cloud's Keystone keeps them." command="openstack application credential create laptop" />
        </Card>
      )}
      <Card title="Details">
        <Facts of={facts} />
      </Card>
    </Page>
  );
}
