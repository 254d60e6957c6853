import { perform } from "../../api/change";
import {
  type FloatingIP,
  floatingIPs,
  type Network,
  network,
  networking,
  networks,
  type Port,
} from "../../api/openstack";
import { deletion, post } from "../../api/rest";
import { projectId } from "../../api/session";
import { useLoad } from "../../live/load";
import { instances } from "../../live/rows";
import { href } from "../../router";
import { Button, Menu } from "../../widgets/button";
import { ask } from "../../widgets/dialog";
import { Select } from "../../widgets/field";
import { Uses } from "../../widgets/inventory";
import { Await, Empty } from "../../widgets/page";
import { State } from "../../widgets/state";
import { Table } from "../../widgets/table";
import { lead } from "../instances/interfaces";
import { Frame } from "./frame";
import { nameIn, pace } from "./topology";

const path = `${network}/floatingips`;

async function read() {
  const [addresses, usable] = await Promise.all([floatingIPs(), networks()]);
  return { addresses, external: usable.filter((n) => n["router:external"]) };
}

const allocate = (external: Network[]) =>
  ask({
    title: "Allocate a floating IP",
    verb: "Allocate",
    body: <Select label="External network" name="network" options={external} />,
    change: (values) => {
      const from = values.text("network");
      return {
        requests: [post(path, { floatingip: { floating_network_id: from } })],
        kilonova: [["floating-ip", "create", `-network=${from}`]],
        openstack: [["floating", "ip", "create", from]],
      };
    },
  });

async function askAttach(floating: FloatingIP) {
  const all = await networking<Port>("ports", { project_id: projectId() });
  const ports = all.filter(({ device_owner }) => device_owner.startsWith("compute:") || device_owner === "Octavia");
  if (ports.length === 0) throw new Error("No instance of the project is on a network.");
  const options = ports
    .map(({ id, device_id, device_owner, fixed_ips }) => ({
      id,
      name: `${instances.find(device_id)?.name ?? (device_owner === "Octavia" ? "load balancer" : device_id)} (${fixed_ips.map(({ ip_address }) => ip_address).join(", ")})`,
    }))
    .sort((a, b) => a.name.localeCompare(b.name, "en", { numeric: true }));
  ask({
    title: `Attach ${floating.floating_ip_address} to an instance`,
    verb: "Attach",
    body: <Select label="Instance" name="port" options={options} hint="Its network needs a router with a gateway." />,
    change: (values) =>
      lead(
        floating,
        ports.find(({ id }) => id === values.text("port")),
      ),
  });
}

const release = ({ id, floating_ip_address }: FloatingIP) =>
  ask({
    title: `Release ${floating_ip_address}?`,
    verb: "Release",
    danger: true,
    body: <p>Another project can then get the address.</p>,
    dependents: <Uses kind="floating-ip" id={id} />,
    change: () => deletion(path, id, "floating-ip", "floating ip"),
  });

const instanceOf = (floating: FloatingIP) => instances.find(floating.port_details?.device_id ?? "");

function Target({ floating }: { floating: FloatingIP }) {
  const instance = instanceOf(floating);
  if (!floating.port_id) {
    return (
      <Button rule="network/update_floatingip" onClick={() => askAttach(floating)}>
        Attach to an instance
      </Button>
    );
  }
  return (
    <div>
      {instance && <a href={href("instances", instance.id)}>{instance.name}</a>}{" "}
      <span class="muted">{floating.fixed_ip_address}</span>
    </div>
  );
}

export function FloatingIPs() {
  const loaded = useLoad(read, ["floating_ips", "networks"], [], pace);
  const external = loaded.data?.external;
  const button = external && (
    <Button
      look="primary"
      rule="network/create_floatingip"
      off={external.length === 0 && "The cloud has no external network. An administrator creates one."}
      onClick={() => allocate(external)}
    >
      Allocate a floating IP
    </Button>
  );
  return (
    <Frame title="Floating IPs" create={button}>
      <Await {...loaded}>
        {(all) => (
          <Table
            label="Floating IPs"
            rows={all.addresses}
            search={(row) => [row.floating_ip_address, row.fixed_ip_address, row.id, instanceOf(row)?.name]}
            empty={
              <Empty
                text="No floating IPs yet. One makes an instance reachable from outside."
                command="kilonova floating-ip create -instance web"
              />
            }
            columns={{
              Address: (row) => row.floating_ip_address,
              State: (row) => <State is={row.port_id ? row.status : "free"} />,
              "Attached to": (row) => <Target floating={row} />,
              Network: (row) => nameIn(all.external, row.floating_network_id),
              Actions: (row) => (
                <Menu text="⋯" label={`Actions for ${row.floating_ip_address}`}>
                  {row.port_id && (
                    <>
                      <Button rule="network/update_floatingip" onClick={() => askAttach(row)}>
                        Attach to another instance…
                      </Button>
                      <Button rule="network/update_floatingip" onClick={() => perform(lead(row))}>
                        Detach
                      </Button>
                    </>
                  )}
                  <Button rule="network/delete_floatingip" onClick={() => release(row)}>
                    Release…
                  </Button>
                </Menu>
              ),
            }}
          />
        )}
      </Await>
    </Frame>
  );
}
