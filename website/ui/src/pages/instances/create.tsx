// New instances, with their placement answered while one types.
import { useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { perform } from "../../api/change";
import { get, list, query } from "../../api/http";
import {
  compute,
  defaultImage,
  flavors,
  type Image,
  images,
  keypairs,
  leastDisk,
  limits,
  networks,
  usableGroups,
} from "../../api/openstack";
import { forbidden, me, type Named, projectId } from "../../api/session";
import { count, mebibytes } from "../../format";
import { useLoad } from "../../live/load";
import { go, href, parameter } from "../../router";
import { CopyAs } from "../../widgets/copy";
import { Input, Select, TextArea, Values } from "../../widgets/field";
import { Await, Card, Empty, Failure, Page } from "../../widgets/page";
import { Meter } from "../../widgets/state";
import { ruleOf } from "./actions";
import { creation, planOf, type Wish, wishOf } from "./create_change";
import { Placement, plan, sizeOf, useObstacles } from "./fit";

type Zones = { availabilityZoneInfo: { zoneName: string }[] };

async function readChoices() {
  const [sizes, allImages, allNetworks, keys, quota, securityGroups, serverGroups, zones] = await Promise.all([
    flavors(),
    images(),
    networks(),
    keypairs(),
    limits(),
    usableGroups(),
    list<Named>(`${compute}/os-server-groups`, "server_groups"),
    get<Zones>(`${compute}/os-availability-zone`),
  ]);
  return {
    sizes,
    keys,
    quota,
    securityGroups,
    serverGroups,
    images: allImages.filter(({ status }) => status === "active"),
    networks: allNetworks.filter((n) => n.subnets.length > 0 && (n.shared || !n["router:external"])),
    zones: zones.availabilityZoneInfo.map(({ zoneName }) => zoneName),
  };
}

type Choices = Awaited<ReturnType<typeof readChoices>>;

function Sizes({ sizes, image, wish }: { sizes: Choices["sizes"]; image?: Image; wish: Wish }) {
  const obstacles = useObstacles(wish.image && !forbidden(ruleOf("servers:create")) ? sizes : undefined, {
    image_id: wish.image,
    zone: wish.zone,
    volumes: planOf(wish).volumes,
  });
  const enough = sizes.find(({ ram, disk }) => ram >= (image?.min_ram ?? 0) && disk >= (image ? leastDisk(image) : 1));
  return (
    <fieldset class="sizes">
      <legend>Flavor</legend>
      {sizes.map((size) => (
        <label key={size.id}>
          <input type="radio" name="flavor" value={size.id} defaultChecked={size === (enough ?? sizes[0])} required />
          <strong>{size.name}</strong>
          <small>{sizeOf(size)}</small>
          {obstacles?.[size.id] && <small class="state warn">{obstacles[size.id]}</small>}
        </label>
      ))}
    </fieldset>
  );
}

const lastImageKey = () => `last-image ${projectId()}`;

function Fields({ choices, wish }: { choices: Choices; wish: Wish }) {
  const [first] = useState(defaultImage(choices.images, parameter("image") || localStorage.getItem(lastImageKey())));
  const keys = choices.keys.map(({ name }) => name);
  return (
    <>
      {me().services.image ? (
        <Select label="Image" name="image" options={choices.images} initial={first?.id} />
      ) : (
        <Input label="Image" name="image" hint="Its id in Glance." required />
      )}
      <Sizes sizes={choices.sizes} image={first} wish={wish} />
      <div class="pair">
        {me().services.network ? (
          <Select
            label="Network"
            name="network"
            none="None"
            options={choices.networks}
            initial={choices.networks[0]?.id}
          />
        ) : (
          <Input label="Network" name="network" hint="Its id in Neutron." />
        )}
        <Select label="Key" name="key" none="None" options={keys} initial={keys[0]} />
      </div>
      <details>
        <summary>Zone, groups, root volume, tags, user data</summary>
        <div class="pair">
          <Select label="Zone" name="zone" none="Any" options={choices.zones} />
          <Select label="Security group" name="securityGroup" none="The default" options={choices.securityGroups} />
          <Select label="Server group" name="serverGroup" none="None" options={choices.serverGroups} />
          <Input label="Root volume in GiB" name="rootGiB" type="number" min={1} placeholder="A local disk" />
        </div>
        <Input label="Tags" name="tags" hint="Separated by spaces." />
        <TextArea label="User data" name="userData" />
      </details>
    </>
  );
}

/** Waits for a pause in the typing. */
const typingPause = 150;

function Preview({ choices: { sizes, quota }, wish }: { choices: Choices; wish: Wish }) {
  const request = planOf(wish);
  const planned = useLoad(
    async (signal) => {
      await new Promise((resolve) => setTimeout(resolve, typingPause));
      return plan(request, signal);
    },
    ["hosts"],
    [request],
  );
  const size = sizes.find(({ id }) => id === wish.flavor);
  return (
    <>
      <Await {...planned}>{(answer) => <Placement plan={answer} />}</Await>
      <h3>Quota afterwards</h3>
      <Meter label="Instances" used={quota.totalInstancesUsed + wish.count} limit={quota.maxTotalInstances} />
      <Meter label="vCPUs" used={quota.totalCoresUsed + wish.count * (size?.vcpus ?? 0)} limit={quota.maxTotalCores} />
      <Meter
        label="Memory"
        used={quota.totalRAMUsed + wish.count * (size?.ram ?? 0)}
        limit={quota.maxTotalRAMSize}
        unit={mebibytes}
      />
    </>
  );
}

export function Create() {
  const form = useRef<HTMLFormElement>(null);
  const { data: choices, error } = useLoad(readChoices, ["images", "networks", "security_groups"], [], 2000);
  const suggested = useMemo(() => `vm-${Math.random().toString(36).slice(2, 6)}`, []);
  const [wish, setWish] = useState(wishOf(new Values()));
  const [state, setState] = useState<{ busy?: boolean; error?: unknown }>({});
  /** Enter was pressed before the choices were there. */
  const early = useRef(false);
  const read = () => wishOf(new Values(form.current ?? undefined));

  useLayoutEffect(() => form.current?.querySelector("input")?.select(), []);
  useLayoutEffect(() => {
    if (!choices) return;
    setWish(wishOf(new Values(form.current ?? undefined)));
    if (early.current) form.current?.requestSubmit();
    early.current = false;
  }, [choices]);

  const submit = async (event: Event) => {
    event.preventDefault();
    early.current = !choices;
    if (!choices || state.busy) return;
    setState({ busy: true });
    try {
      const wanted = read();
      const [answer] = (await perform(creation(wanted))) as { server: { id: string } }[];
      localStorage.setItem(lastImageKey(), wanted.image);
      go(
        wanted.count > 1 || !answer
          ? href("instances") + query({ q: wanted.name })
          : href("instances", answer.server.id, "console"),
      );
    } catch (failure) {
      setState({ error: failure });
    }
  };
  const press = ({ key, ctrlKey, metaKey }: KeyboardEvent) =>
    key === "Enter" && (ctrlKey || metaKey) && form.current?.requestSubmit();

  if (choices && (choices.sizes.length === 0 || (me().services.image && choices.images.length === 0))) {
    return (
      <Page title="Create instances">
        {choices.sizes.length === 0 ? (
          <Empty
            text="The cloud has no flavors yet. An administrator makes them."
            command="kilonova flavor create -memory 2048 -disk 20 small"
          />
        ) : (
          <Empty text="An instance needs an image, and there is none yet." command="kilonova image create debian-13">
            <a href={href("images")}>Add one</a>
          </Empty>
        )}
      </Page>
    );
  }
  return (
    <Page title="Create instances">
      <Failure error={error ?? forbidden(ruleOf("servers:create"))} />
      <form ref={form} class="columns" onSubmit={submit} onInput={() => setWish(read())} onKeyDown={press}>
        <div class="card">
          <div class="pair">
            <Input label="Name" name="name" defaultValue={suggested} maxLength={255} required />
            <Input
              label="Count"
              name="count"
              type="number"
              min={1}
              max={10000}
              defaultValue="1"
              hint={wish.count > 1 && `${wish.name}-1 to ${wish.name}-${wish.count}`}
            />
          </div>
          {choices && <Fields choices={choices} wish={wish} />}
        </div>
        <Card title="Where it would go" tools={<small>Nothing is changed yet</small>}>
          {choices && wish.flavor && wish.image && <Preview choices={choices} wish={wish} />}
          <Failure error={state.error} />
          <div class="buttons">
            <button type="submit" class="primary" aria-disabled={state.busy}>
              Create{wish.count > 1 && ` ${count(wish.count)}`} <kbd>Ctrl Enter</kbd>
            </button>
          </div>
          {wish.flavor && <CopyAs change={creation(wish)} />}
        </Card>
      </form>
    </Page>
  );
}
