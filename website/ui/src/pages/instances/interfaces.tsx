// The ports of an instance, with their floating IPs and security groups.
import { type Change, option, perform } from "../../api/change";
import {
  compute,
  type FloatingIP,
  floatingIPs,
  network,
  networking,
  networks,
  type Port,
  usableGroups,
} from "../../api/openstack";
import { projectId } from "../../api/session";
import type { Instance } from "../../api/types";
import { useLoad } from "../../live/load";
import { Button, Menu } from "../../widgets/button";
import { ask } from "../../widgets/dialog";
import { Select } from "../../widgets/field";
import { Await, Card, Empty } from "../../widgets/page";
import { State } from "../../widgets/state";
import { Table } from "../../widgets/table";
import { nameIn, pace, within } from "../networks/topology";
import { ruleOf } from "./actions";

async function read({ id, project_id }: Instance) {
  const [ports, floating, usable, groups] = await Promise.all([
    networking<Port>("ports", { device_id: id }),
    floatingIPs(project_id),
    networks(project_id),
    usableGroups(project_id),
  ]);
  return { ports, floating, networks: usable, groups };
}

type Data = Awaited<ReturnType<typeof read>>;

export const lead = (floating: FloatingIP, port?: Port): Change => ({
  requests: [
    {
      method: "PUT",
      path: `${network}/floatingips/${floating.id}`,
      body: { floatingip: { port_id: port?.id ?? null } },
    },
  ],
  kilonova: [
    port
      ? ["floating-ip", "attach", `-interface=${port.id}`, floating.id, port.device_id]
      : ["floating-ip", "detach", floating.id],
  ],
  openstack: [["floating", "ip", port ? ["set", `--port=${port.id}`] : ["unset", "--port"], floating.id]],
});

function addFloatingIP(port: Port, data: Data) {
  const free = data.floating.filter(({ port_id }) => !port_id);
  const options = [
    ...free.map(({ id, floating_ip_address }) => ({ id, name: floating_ip_address })),
    ...data.networks
      .filter((n) => n["router:external"])
      .map(({ id, name }) => ({ id, name: `A new one from ${name}` })),
  ];
  ask({
    title: "Add a floating IP",
    verb: "Add",
    body: (
      <Select
        label="Address"
        name="from"
        options={options}
        hint={options.length === 0 && "The cloud has no external network."}
      />
    ),
    change: (values) => {
      const from = values.text("from");
      const old = free.find(({ id }) => id === from);
      if (old) return lead(old, port);
      const owner = port.project_id === projectId() ? undefined : port.project_id;
      return {
        requests: [
          {
            method: "POST",
            path: `${network}/floatingips`,
            body: { floatingip: { floating_network_id: from, port_id: port.id, project_id: owner } },
          },
        ],
        kilonova: owner
          ? undefined
          : [["floating-ip", "create", `-network=${from}`, `-instance=${port.device_id}`, `-interface=${port.id}`]],
        openstack: [["floating", "ip", "create", `--port=${port.id}`, option("--project", owner), from]],
      };
    },
  });
}

const setGroups = (port: Port, { groups }: Data) =>
  ask({
    title: "Security groups",
    verb: "Save",
    body: groups.map(({ id, name }) => (
      <label key={id} class="check">
        <input type="checkbox" name={id} defaultChecked={port.security_groups.includes(id)} /> {name}
      </label>
    )),
    change: (values) => {
      const offered = groups.map(({ id }) => id);
      const ids = [...offered.filter(values.checked), ...port.security_groups.filter((id) => !offered.includes(id))];
      return {
        requests: [{ method: "PUT", path: `${network}/ports/${port.id}`, body: { port: { security_groups: ids } } }],
        openstack: [["port", "set", "--no-security-group", ids.map((id) => `--security-group=${id}`), port.id]],
      };
    },
  });

const connect = ({ id, name }: Instance, data: Data) =>
  ask({
    title: `Connect ${name}`,
    verb: "Connect",
    body: (
      <Select label="Network" name="network" options={data.networks.filter((n) => n.shared || !n["router:external"])} />
    ),
    change: (values) => {
      const net_id = values.text("network");
      return {
        requests: [
          { method: "POST", path: `${compute}/servers/${id}/os-interface`, body: { interfaceAttachment: { net_id } } },
        ],
        kilonova: [["instance", "connect", id, net_id]],
        openstack: [["server", "add", "network", id, net_id]],
      };
    },
  });

const disconnect = ({ id, device_id, fixed_ips }: Port) =>
  ask({
    title: `Disconnect ${fixed_ips[0]?.ip_address ?? "the interface"}?`,
    verb: "Disconnect",
    danger: true,
    body: <p>A port that was made for the instance is deleted, and its address is free for others.</p>,
    change: () => ({
      requests: [{ method: "DELETE", path: `${compute}/servers/${device_id}/os-interface/${id}` }],
      openstack: [["server", "remove", "port", device_id, id]],
    }),
  });

export function Interfaces({ instance }: { instance: Instance }) {
  const loaded = useLoad(
    () => read(instance),
    (event) => within(instance.project_id, ["floating_ips", "ports"])(event) || event.entity.id === instance.id,
    [],
    pace,
  );
  const { data } = loaded;
  const floatingOf = (port: Port) => data?.floating.find(({ port_id }) => port_id === port.id);
  const tools = data && (
    <Button rule={ruleOf("os-attach-interfaces:create")} onClick={() => connect(instance, data)}>
      Connect a network
    </Button>
  );
  return (
    <Card title="Interfaces" tools={tools}>
      <Await {...loaded}>
        {(all) => (
          <Table
            label="Interfaces"
            rows={all.ports}
            empty={<Empty text="The instance is on no network." />}
            columns={{
              Network: (port) => nameIn(all.networks, port.network_id),
              State: (port) => <State is={port.status} tone={port.status === "ACTIVE" ? "good" : "off"} />,
              Addresses: (port) => port.fixed_ips.map(({ ip_address }) => ip_address).join(", "),
              "Floating IP": (port) =>
                floatingOf(port)?.floating_ip_address ?? (
                  <Button rule="network/create_floatingip" onClick={() => addFloatingIP(port, all)}>
                    Add a floating IP
                  </Button>
                ),
              "Security groups": (port) => port.security_groups.map((id) => nameIn(all.groups, id)).join(", "),
              MAC: (port) => port.mac_address,
              Actions: (port) => {
                const floating = floatingOf(port);
                return (
                  <Menu text="⋯" label={`Actions for ${port.mac_address}`}>
                    <Button rule="network/update_port" onClick={() => setGroups(port, all)}>
                      Security groups…
                    </Button>
                    {floating && (
                      <Button rule="network/update_floatingip" onClick={() => perform(lead(floating))}>
                        Remove the floating IP
                      </Button>
                    )}
                    <Button rule={ruleOf("os-attach-interfaces:delete")} onClick={() => disconnect(port)}>
                      Disconnect…
                    </Button>
                  </Menu>
                );
              },
            }}
          />
        )}
      </Await>
    </Card>
  );
}
