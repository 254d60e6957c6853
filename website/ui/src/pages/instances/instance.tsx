import { ApiError, get, list, query } from "../../api/http";
import { flavors, type Image, image } from "../../api/openstack";
import { forbidden, me } from "../../api/session";
import type { Instance, Operation } from "../../api/types";
import { age, date, words } from "../../format";
import { useLoad } from "../../live/load";
import { instances } from "../../live/rows";
import type { Event } from "../../live/stream";
import { go, href } from "../../router";
import { Menu } from "../../widgets/button";
import { Await, Card, Empty, Facts, Failure, Page, Tabs } from "../../widgets/page";
import { InstanceBackups } from "../backups/list";
import { inProject } from "../operations/recent";
import { UsageGraphs } from "../usage/graphs";
import { ActionButtons, CopyActions, common, others, remove, targetOf } from "./actions";
import { Console, Log } from "./console";
import { Disks } from "./disks";
import { Refusals, sizeOf, useObstacles } from "./fit";
import { FormButtons } from "./forms";
import { History } from "./history";
import { Interfaces } from "./interfaces";
import { Snapshots } from "./snapshots";
import { InstanceState } from "./status";

type Props = { instance: Instance };

const about = (id: string) => (event: Event) => event.entity.id === id || event.entity.instance_id === id;

function WhatFits({ instance }: Props) {
  const sizes = useLoad(async () => (forbidden("kilonova:instances:plan") ? [] : flavors())).data;
  const obstacles = useObstacles(sizes, { image_id: instance.image_id });
  const names = sizes?.filter(({ id }) => obstacles?.[id] === "").map(({ name }) => name);
  if (!names || !obstacles || Object.keys(obstacles).length === 0) return null;
  return <p>{names.length > 0 ? `What would fit now: ${names.join(", ")}.` : "No flavor would fit now."}</p>;
}

function Why({ instance }: Props) {
  const { fault, explanation } = instance;
  const unplaced = !!explanation && explanation.refused.reduce((sum, { count }) => sum + count, 0) >= explanation.hosts;
  return (
    <section class="notice bad" aria-label="Why it failed">
      <p>
        <strong>{fault?.message ?? "The instance was put into this state."}</strong>
      </p>
      {unplaced ? (
        <>
          <Refusals explanation={explanation} />
          <WhatFits instance={instance} />
        </>
      ) : (
        fault?.details && <p>{fault.details}</p>
      )}
    </section>
  );
}

function Operations({ instance: { id }, limit }: Props & { limit: number }) {
  const path = `/v1/operations${query({ instance: id, all_projects: me().admin })}`;
  const loaded = useLoad(() => list<Operation>(path, "operations"), about(id));
  const newest = (all: Operation[]) => all.toSorted((a, b) => b.create_index - a.create_index).slice(0, limit);
  return (
    <Card title={limit > 1 ? "History" : "Last operation"}>
      <Await {...loaded}>
        {(all) => (all.length > 0 ? <History operations={newest(all)} /> : <Empty text="None is recorded." />)}
      </Await>
    </Card>
  );
}

function Summary({ instance }: Props) {
  const { id, flavor, image_id, host, host_id, created_at } = instance;
  const imageName = useLoad(
    async () => image_id && (await get<Image>(`${image}/images/${image_id}`)).name,
    [],
    [image_id],
  ).data;
  const row = instances.find(id);
  const facts = {
    Flavor: `${flavor.name}: ${sizeOf({ vcpus: flavor.vcpus, ram: flavor.memory_mib, disk: flavor.root_gib })}`,
    Image: imageName || image_id,
    Addresses: row?.addresses.filter((address) => !row.floating.includes(address)).join(", "),
    "Floating IPs": row?.floating.join(", "),
    Key: instance.key_name,
    Zone: instance.zone,
    ...(instance.job && {
      Job: <a href={`${href("jobs", instance.job)}?project=${instance.project_id}`}>{instance.job}</a>,
    }),
    Host: host_id && <a href={href("hosts", host_id)}>{host}</a>,
    Power: instance.power_reason,
    Tags: instance.tags.join(", "),
    Metadata: Object.entries(instance.metadata)
      .map((pair) => pair.join("="))
      .join(", "),
    Locked: instance.locked && "yes",
    Created: `${date(created_at)}, ${age(created_at)} ago`,
    Id: <code>{id}</code>,
  };
  return (
    <>
      <div class="columns">
        <Card title="Details">
          <Facts of={facts} />
        </Card>
        <Operations instance={instance} limit={1} />
      </div>
      {instance.launched_at && <UsageGraphs path={`/v1/instances/${id}`} />}
    </>
  );
}

const tabs = {
  Overview: Summary,
  Console,
  Log,
  Networks: Interfaces,
  Disks,
  Snapshots,
  Backups: InstanceBackups,
  History: ({ instance }: Props) => <Operations instance={instance} limit={100} />,
};

export function InstancePage({ id, tab }: { id: string; tab: string }) {
  const { data: instance, error } = useLoad(() => get<Instance>(`/v1/instances/${encodeURIComponent(id)}`), about(id));
  if ((error instanceof ApiError && error.status === 404) || instance?.vm_state === "deleted") {
    return (
      <Page title={instance?.name ?? "Instance"}>
        <Empty text={instance ? "This instance was deleted." : "This project has no such instance."}>
          <a href={href("instances")}>All instances</a>
          <a href={href("backups") + query({ q: id, projects: me().admin && "all" })}>Its backups</a>
        </Empty>
      </Page>
    );
  }
  if (!instance) {
    return (
      <Page title="Instance">
        <Await error={error}>{() => null}</Await>
      </Page>
    );
  }
  const { name, vm_state: state, task_state: task, progress, host, host_down = false } = instance;
  const targets = [targetOf(instance)];
  const failedBuild = state === "error" && !instance.launched_at;
  const deleteButton = <ActionButtons actions={[remove]} targets={targets} done={() => go(href("instances"))} />;
  const { services } = me(); // the page cannot read an external Neutron or Glance
  const views = Object.entries(tabs).filter(
    ([, view]) => (view !== Interfaces || services.network) && (view !== Snapshots || services.image),
  );
  const View = views.find(([title]) => title.toLowerCase() === tab)?.[1] ?? Summary;
  const tools = (
    <>
      {failedBuild ? deleteButton : <ActionButtons actions={common} targets={targets} />}
      <Menu text="More">
        <FormButtons instance={instance} />
        <hr />
        <ActionButtons actions={others} targets={targets} />
        {!failedBuild && (
          <>
            <hr />
            {deleteButton}
          </>
        )}
      </Menu>
      <CopyActions targets={targets} />
    </>
  );
  const beside = (
    <span role="status">
      <InstanceState {...{ state, task, progress, host_down }} />{" "}
      {host && (
        <span class="muted">
          on {host} {inProject(instance.project_id)}
        </span>
      )}
    </span>
  );
  return (
    <Page title={name} beside={beside} tools={tools}>
      <Failure error={error} />
      {host_down && (
        <p class="notice warn">
          Its host is down, so the guest may not be running. Its last known state is “{words(state)}”.
        </p>
      )}
      {state === "error" && <Why instance={instance} />}
      <Tabs
        current={tab}
        links={Object.fromEntries(views.map(([title]) => [title, href("instances", id, title.toLowerCase())]))}
      />
      <View instance={instance} />
    </Page>
  );
}
