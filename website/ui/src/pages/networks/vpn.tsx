// The project's OpenVPN server, and the certificates that it lets in.
import { operands, option, quote } from "../../api/change";
import { ApiError, get, list } from "../../api/http";
import { keypairs, type Network, networks } from "../../api/openstack";
import { post, put } from "../../api/rest";
import { projectId } from "../../api/session";
import type { IssuedCertificate, VPN, VPNProfile, VPNRequest } from "../../api/types";
import { date, millis } from "../../format";
import { useLoad } from "../../live/load";
import { Button } from "../../widgets/button";
import { ask, askDelete } from "../../widgets/dialog";
import { Input, Select } from "../../widgets/field";
import { Await, Card, Empty, Facts } from "../../widgets/page";
import { offerFile } from "../../widgets/secret";
import { State, type Tone } from "../../widgets/state";
import { Table } from "../../widgets/table";
import { InstanceLink } from "../operations/recent";
import { Frame } from "./frame";
import { nameIn, pace, within } from "./topology";

const path = "/v1/vpn";

async function read() {
  const [vpn, issued, usable] = await Promise.all([
    get<VPN>(path).catch((error: unknown) => {
      if (error instanceof ApiError && error.status === 404) return undefined;
      throw error;
    }),
    list<IssuedCertificate>("/v1/ca/certificates", "certificates"),
    networks(),
  ]);
  return { vpn, usable, clients: issued.filter(({ usage }) => usage === "client") };
}

async function create(usable: Network[]) {
  const keys = (await keypairs()).map(({ name }) => name);
  const own = usable.filter((n) => n.project_id === projectId() && !n["router:external"]);
  if (own.length === 0) throw new Error("The project has no network of its own. Create one first.");
  ask({
    title: "Create the VPN",
    verb: "Create",
    body: (
      <>
        <p>This boots an instance with OpenVPN, and takes a floating IP. Both count in the quotas.</p>
        <Select label="Network" name="network" options={own} hint="It needs a router with a gateway." />
        <div class="pair">
          <Input label="Addresses of clients" name="clients" placeholder="100.96.0.0/24" />
          <Input label="UDP port" name="port" type="number" min={1} max={65535} placeholder="1194" />
        </div>
        <Select label="Key" name="key" none="None" options={keys} hint="For logins to the instance." />
      </>
    ),
    change: (values) => {
      const body: VPNRequest = {
        network_id: values.text("network"),
        clients: values.text("clients").trim() || undefined,
        port: values.number("port") || undefined,
        key_name: values.text("key") || undefined,
      };
      const flags = [
        option("-network", body.network_id),
        option("-clients", body.clients),
        option("-port", body.port),
        option("-key", body.key_name),
      ];
      return { requests: [post(path, body)], kilonova: [["vpn", "create", ...flags, "first-client"]] };
    },
  });
}

function addClient() {
  let name = "";
  ask({
    title: "Create a profile",
    verb: "Create",
    body: (
      <Input
        label="Name"
        name="name"
        placeholder="alice-laptop"
        hint="Of the person or the machine. The profile works for a year."
        required
      />
    ),
    change: (values) => {
      name = values.text("name").trim();
      return { requests: [post(`${path}/profiles`, { name })], kilonova: [["vpn", "profile", operands(name)]] };
    },
    done: ([profile]) => {
      const file = `${name}.ovpn`;
      offerFile(
        file,
        (profile as VPNProfile).text,
        <p>
          Import the file into an OpenVPN client, or run <code>sudo openvpn {quote(file)}</code>.
        </p>,
      );
    },
  });
}

const revoke = ({ id, name }: IssuedCertificate) =>
  ask({
    title: `Revoke ${name}?`,
    verb: "Revoke",
    danger: true,
    body: <p>All sessions of the VPN end within 20 seconds. The other clients connect again by themselves.</p>,
    change: () => ({ requests: [put(`/v1/ca/certificates/${id}/revoke`)], kilonova: [["ca", "revoke", id]] }),
  });

const remove = () =>
  askDelete(
    "the VPN",
    { requests: [{ method: "DELETE", path }], kilonova: [["vpn", "delete"]] },
    "Its instance and floating IP are deleted. The certificates of clients stay valid.",
  );

const tones: Record<string, Tone> = { running: "good", invalid: "bad" };

function Server({ vpn, usable }: { vpn: VPN; usable: Network[] }) {
  const facts = {
    State: <State is={vpn.state} tone={tones[vpn.state]} />,
    Reason: vpn.reason,
    Address: vpn.address && `${vpn.address}, UDP port ${vpn.port}`,
    Network: nameIn(usable, vpn.network_id),
    Clients: vpn.clients,
    Instance: <InstanceLink id={vpn.instance_id} />,
  };
  return (
    <Card
      title="OpenVPN server"
      tools={
        <Button rule="kilonova:vpn:delete" onClick={remove}>
          Delete…
        </Button>
      }
    >
      <Facts of={facts} />
    </Card>
  );
}

function stateOf({ revoked_at, not_after }: IssuedCertificate) {
  if (revoked_at) return "revoked";
  return millis(not_after) < Date.now() ? "expired" : "valid";
}

const Clients = ({ rows }: { rows: IssuedCertificate[] }) => (
  <Card title="Clients" tools={<small>Each client certificate of the project's CA is let in</small>}>
    <Table
      label="Clients"
      rows={rows}
      search={({ id, name }) => [id, name]}
      empty={<Empty text="No clients yet. Each needs a profile." />}
      columns={{
        Name: ({ name }) => name,
        State: (row) => <State is={stateOf(row)} tone={stateOf(row) === "valid" ? "good" : "off"} />,
        Expires: ({ not_after }) => date(not_after),
        Actions: (row) =>
          stateOf(row) === "valid" && (
            <Button rule="kilonova:ca:revoke" label={`Revoke ${row.name}`} onClick={() => revoke(row)}>
              Revoke…
            </Button>
          ),
      }}
    />
  </Card>
);

export function VPNPage() {
  const loaded = useLoad(read, within(projectId(), ["instances", "floating_ips", "networks"]), [], pace);
  const { data } = loaded;
  const button = data?.vpn ? (
    <Button
      look="primary"
      rule="kilonova:ca:issue"
      off={data.vpn.state === "invalid" && "Delete the VPN, and create it again."}
      onClick={addClient}
    >
      Create a profile
    </Button>
  ) : (
    data && (
      <Button look="primary" rule="kilonova:vpn:create" onClick={() => create(data.usable)}>
        Create the VPN
      </Button>
    )
  );
  return (
    <Frame title="VPN" create={button}>
      <Await {...loaded}>
        {({ vpn, usable, clients }) => (
          <>
            {vpn ? (
              <Server vpn={vpn} usable={usable} />
            ) : (
              <Empty
                text="No VPN yet. With one, your machine reaches a private network."
                command="kilonova vpn create alice"
              />
            )}
            {(vpn || clients.length > 0) && <Clients rows={clients} />}
          </>
        )}
      </Await>
    </Frame>
  );
}
