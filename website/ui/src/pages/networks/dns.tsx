// The published names, the domains of networks, and the zones that admit them.
import { type Change, operands } from "../../api/change";
import { get } from "../../api/http";
import { type Network, network, networks } from "../../api/openstack";
import { deletion, put } from "../../api/rest";
import { me, type Named, projectId } from "../../api/session";
import type { DNSRecord, DNSZone } from "../../api/types";
import { useLoad } from "../../live/load";
import { Button } from "../../widgets/button";
import { ask, askDelete } from "../../widgets/dialog";
import { Check, Input, type Values, wordsOf } from "../../widgets/field";
import { Await, Card, Empty } from "../../widgets/page";
import { State } from "../../widgets/state";
import { Table } from "../../widgets/table";
import { labelOf, listOf } from "../access/identity";
import { inProject, nameOf } from "../operations/recent";
import { Frame } from "./frame";
import { pace } from "./topology";

const zonesPath = "/v1/dns/zones";
const setRule = "kilonova:dns:set_zone";
const everyProject = "*";

async function read() {
  const [zones, records, usable] = await Promise.all([
    get<DNSZone[]>(zonesPath),
    get<DNSRecord[]>("/v1/dns/records"),
    networks(),
  ]);
  return { zones, records, own: usable.filter(({ project_id }) => project_id === projectId()) };
}

type Data = Awaited<ReturnType<typeof read>>;

const absolute = (domain: string) => domain.trim().toLowerCase().replace(/[^.]$/, "$&.");

function setting(values: Values, known: Named[]): Change {
  const name = values.text("name").trim();
  const all = values.checked("all");
  const ids = wordsOf(values.text("projects"), /\s*,\s*/).map(
    (asked) => known.find((p) => p.name === asked)?.id ?? asked,
  );
  const name_servers = wordsOf(values.text("servers"));
  const allowed = all ? "-allow-all" : ids.map((id) => `-allow=${id}`);
  return {
    requests: [put(`${zonesPath}/${encodeURIComponent(name)}`, { projects: all ? [everyProject] : ids, name_servers })],
    kilonova: [["dns", "set-zone", allowed, name_servers.map((server) => `-name-server=${server}`), operands(name)]],
  };
}

async function askZone(zones: DNSZone[], old?: DNSZone) {
  const projects = me().services.identity ? await listOf("project") : [];
  // A name with a comma would be split, so such a project goes by its id.
  const known = projects.map((p) => ({ id: p.id, name: labelOf(p) })).filter(({ name }) => !name.includes(","));
  const admitted = old?.projects
    .filter((id) => id !== everyProject)
    .map((id) => known.find((p) => p.id === id)?.name ?? id);
  ask({
    title: old ? `Edit the zone ${old.name}` : "Create a zone",
    verb: old ? "Save" : "Create",
    body: (values) => (
      <>
        <Input
          label="Domain"
          name="name"
          placeholder="cloud.example.org"
          defaultValue={old?.name}
          readOnly={!!old}
          required
        />
        <Check label="Every project may publish names" name="all" initial={old?.projects.includes(everyProject)} />
        <Input
          label="Projects"
          name="projects"
          defaultValue={admitted?.join(", ")}
          disabled={values.checked("all")}
          hint="Names or ids, separated by commas."
          required
        />
        <Input
          label="Name servers"
          name="servers"
          defaultValue={old?.name_servers?.join(" ")}
          hint="Only if the servers of the cloud answer for the zone. Separated by spaces."
        />
      </>
    ),
    mistake: (values) =>
      !old &&
      zones.some(({ name = "" }) => absolute(name) === absolute(values.text("name"))) &&
      "This zone exists already.",
    change: (values) => setting(values, known),
  });
}

const removeZone = ({ name = "" }: DNSZone) =>
  askDelete(
    `the zone ${name}`,
    { ...deletion(zonesPath, name, ""), kilonova: [["dns", "delete-zone", operands(name)]] },
    "Its names are withdrawn.",
  );

const askDomain = ({ id, name, dns_domain }: Network) =>
  ask({
    title: `Set the domain of ${name || id}`,
    verb: "Save",
    body: (
      <Input
        label="Domain"
        name="domain"
        defaultValue={dns_domain}
        hint="One of the zones, or a domain below it. Empty withdraws the names."
      />
    ),
    change: (values) => {
      const domain = absolute(values.text("domain"));
      return {
        requests: [put(`${network}/networks/${id}`, { network: { dns_domain: domain } })],
        openstack: [["network", "set", `--dns-domain=${domain}`, id]],
      };
    },
  });

const Records = ({ records }: Data) => (
  <Card title="Records">
    <Table
      label="Records"
      rows={records}
      keyOf={({ name, source_id }) => `${name} ${source_id}`}
      search={({ name, addresses }) => [name, ...addresses]}
      empty={
        <Empty text="No records yet. Give a network a domain, and the floating IPs of its instances get names in it." />
      }
      columns={{
        Name: ({ name, project_id }) => (
          <>
            {name} <span class="muted">{inProject(project_id)}</span>
          </>
        ),
        Addresses: ({ addresses }) => addresses.join(", "),
        State: ({ problem }) => (
          <>
            <State is={problem ? "not published" : "published"} tone={problem ? "warn" : "good"} />
            <small class="aside">{problem}</small>
          </>
        ),
      }}
    />
  </Card>
);

const Domains = ({ own }: Data) => (
  <Card title="Domains of networks">
    <Table
      label="Domains of networks"
      rows={own}
      empty={<Empty text="The project has no network of its own." />}
      columns={{
        Network: ({ id, name }) => name || id,
        Domain: ({ dns_domain }) => dns_domain || <span class="muted">none</span>,
        Actions: (row) => (
          <Button rule="network/update_network" label={`Set the domain of ${row.name}`} onClick={() => askDomain(row)}>
            Set…
          </Button>
        ),
      }}
    />
  </Card>
);

const Zones = ({ zones }: Data) => (
  <Card title="Zones">
    <Table
      label="Zones"
      rows={zones}
      keyOf={({ name = "" }) => name}
      empty={
        <Empty
          text="No zone admits this project. An administrator creates one."
          command="kilonova dns set-zone -allow-all cloud.example.org"
        />
      }
      columns={{
        Domain: ({ name }) => name,
        Projects: ({ projects }) =>
          projects.map((id) => (id === everyProject ? "all" : nameOf("project", id) || id)).join(", "),
        "Name servers": ({ name_servers }) => name_servers?.join(", "),
        Actions: (zone) => (
          <>
            <Button rule={setRule} label={`Edit ${zone.name}`} onClick={() => askZone(zones, zone)}>
              Edit…
            </Button>
            <Button rule="kilonova:dns:delete_zone" label={`Delete ${zone.name}`} onClick={() => removeZone(zone)}>
              Delete…
            </Button>
          </>
        ),
      }}
    />
  </Card>
);

export function DNS() {
  const loaded = useLoad(read, ["networks", "ports", "floating_ips"], [], pace);
  const zones = loaded.data?.zones;
  const button = zones && (
    <Button look="primary" rule={setRule} onClick={() => askZone(zones)}>
      Create a zone
    </Button>
  );
  return (
    <Frame title="DNS" create={button}>
      <Await {...loaded}>
        {(data) => (
          <>
            <Records {...data} />
            <Domains {...data} />
            <Zones {...data} />
          </>
        )}
      </Await>
    </Frame>
  );
}
