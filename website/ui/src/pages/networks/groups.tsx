// Security groups and their rules.

import { type Change, operands, option } from "../../api/change";
import { network, networking } from "../../api/openstack";
import { deletion, post } from "../../api/rest";
import { type Named, projectId } from "../../api/session";
import { useLoad } from "../../live/load";
import { parameter } from "../../router";
import { Button } from "../../widgets/button";
import { ask, askDelete } from "../../widgets/dialog";
import { Input, Select, type Values } from "../../widgets/field";
import { Uses } from "../../widgets/inventory";
import { Await, Card, Empty } from "../../widgets/page";
import { NoMatch, Table } from "../../widgets/table";
import { Frame } from "./frame";
import { nameIn } from "./topology";

interface Rule {
  id: string;
  direction: string;
  ethertype: string;
  protocol: string | null;
  port_range_min: number | null;
  port_range_max: number | null;
  remote_ip_prefix: string | null;
  remote_group_id: string | null;
  remote_address_group_id: string | null;
}

interface Group extends Named {
  description: string;
  security_group_rules: Rule[];
}

const groupsPath = `${network}/security-groups`;
const rulesPath = `${network}/security-group-rules`;
const anywhere = "0.0.0.0/0";

const create = () =>
  ask({
    title: "Create a security group",
    verb: "Create",
    body: (
      <>
        <p>A new group lets everything out and nothing in.</p>
        <Input label="Name" name="name" maxLength={255} required />
        <Input label="Description" name="description" maxLength={255} />
      </>
    ),
    change: (values) => {
      const [name, description] = [values.text("name"), values.text("description")];
      return {
        requests: [post(groupsPath, { security_group: { name, description } })],
        kilonova: [["security-group", "create", option("-description", description), operands(name)]],
        openstack: [["security", "group", "create", `--description=${description}`, operands(name)]],
      };
    },
  });

const hasPorts = (values: Values) => ["tcp", "udp"].includes(values.text("protocol"));

function allowance({ id }: Group, values: Values): Change {
  const [direction, group] = [values.text("direction"), values.text("group")];
  const ports = hasPorts(values) ? values.text("ports") : "";
  const prefix = group ? "" : values.text("prefix").trim() || anywhere;
  const ethertype = prefix.includes(":") ? "IPv6" : "IPv4";
  const chosen = values.text("protocol");
  const protocol = chosen === "icmp" && ethertype === "IPv6" ? "ipv6-icmp" : chosen;
  const [min, max = min] = ports ? ports.split("-").map(Number) : [];
  const rule = {
    security_group_id: id,
    direction,
    ethertype,
    protocol: protocol || undefined,
    port_range_min: min,
    port_range_max: max,
    remote_ip_prefix: prefix || undefined,
    remote_group_id: group || undefined,
  };
  return {
    requests: [post(rulesPath, { security_group_rule: rule })],
    kilonova: [
      [
        ["security-group", "allow", ...option("-protocol", chosen), ...option("-port", ports)],
        !ports && chosen !== "icmp" && "-all",
        [`-${direction === "egress" ? "to" : "from"}=${group || prefix}`, id],
      ],
    ],
    openstack: [
      [
        ["security", "group", "rule", "create", `--${direction}`, `--ethertype=${ethertype}`],
        [`--protocol=${protocol || "any"}`, ...option("--dst-port", ports.replace("-", ":"))],
        [...option("--remote-ip", prefix), ...option("--remote-group", group), id],
      ],
    ],
  };
}

const directions = [
  { id: "ingress", name: "in" },
  { id: "egress", name: "out" },
];

const allow = (group: Group, groups: Group[]) =>
  ask({
    title: `Add a rule to ${group.name}`,
    verb: "Add",
    body: (values) => (
      <>
        <Select label="Direction" name="direction" options={directions} />
        <div class="pair">
          <Select
            label="Protocol"
            name="protocol"
            none="any, with all ports"
            options={["tcp", "udp", "icmp"]}
            initial="tcp"
          />
          <Input
            label="Ports"
            name="ports"
            required
            pattern="\d+(-\d+)?"
            hint="Such as 22, or 1-65535 for all."
            disabled={!hasPorts(values)}
          />
        </div>
        <div class="pair">
          <Select
            label={values.text("direction") === "egress" ? "To" : "From"}
            name="group"
            none="addresses"
            options={groups.map(({ id, name }) => ({ id, name: `instances in ${name}` }))}
          />
          <Input
            label="Addresses"
            name="prefix"
            placeholder={anywhere}
            hint="::/0 is all of IPv6."
            disabled={!!values.text("group")}
          />
        </div>
      </>
    ),
    change: (values) => allowance(group, values),
  });

function traffic({ protocol, port_range_min: min, port_range_max: max }: Rule): string {
  if (!protocol) return "everything";
  if (min === null) return protocol;
  if (/icmp|^(1|58)$/.test(protocol)) return `${protocol} type ${min}${max === null ? "" : ` code ${max}`}`;
  return `${protocol} ${min === max ? min : `${min}-${max}`}`;
}

function peer(rule: Rule, groups: Group[]): string {
  const word = rule.direction === "egress" ? "to" : "from";
  if (rule.remote_group_id) return `${word} instances in ${nameIn(groups, rule.remote_group_id)}`;
  if (rule.remote_address_group_id) return `${word} address group ${rule.remote_address_group_id}`;
  return `${word} ${!rule.remote_ip_prefix || rule.remote_ip_prefix.endsWith("/0") ? "anywhere" : rule.remote_ip_prefix}`;
}

function GroupCard({ group, groups }: { group: Group; groups: Group[] }) {
  const { id, name, description } = group;
  const sentence = (rule: Rule) => `${traffic(rule)} ${peer(rule, groups)} over ${rule.ethertype}`;
  const order = (rule: Rule) => `${rule.direction === "egress"} ${sentence(rule)}`;
  const revoke = (rule: Rule) =>
    ask({
      title: `Remove a rule from ${name}?`,
      verb: "Remove",
      danger: true,
      body: <p>It allows {sentence(rule)}.</p>,
      change: () => ({
        ...deletion(rulesPath, rule.id, "", "security group rule"),
        kilonova: [["security-group", "revoke", id, rule.id]],
      }),
    });
  const remove = () =>
    askDelete(
      `the security group ${name}`,
      deletion(groupsPath, id, "security-group", "security group"),
      "Its rules go with it.",
      <Uses kind="security-group" id={id} />,
    );
  const tools = (
    <>
      <Button rule="network/create_security_group_rule" onClick={() => allow(group, groups)}>
        Add a rule
      </Button>
      {name !== "default" && (
        <Button rule="network/delete_security_group" label={`Delete ${name}`} onClick={remove}>
          Delete
        </Button>
      )}
    </>
  );
  return (
    <Card title={name || id} tools={tools}>
      {description && <p class="muted">{description}</p>}
      <div class="rules">
        <Table
          label={`Rules of ${name}`}
          rows={group.security_group_rules.toSorted((a, b) =>
            order(a).localeCompare(order(b), "en", { numeric: true }),
          )}
          empty={<Empty text="Without rules the group lets nothing in or out." />}
          columns={{
            Direction: (rule) => nameIn(directions, rule.direction),
            Allows: traffic,
            Peer: (rule) => peer(rule, groups),
            Over: (rule) => rule.ethertype,
            Actions: (rule) => (
              <Button
                look="quiet"
                rule="network/delete_security_group_rule"
                label={`Remove ${sentence(rule)}`}
                onClick={() => revoke(rule)}
              >
                Remove
              </Button>
            ),
          }}
        />
      </div>
    </Card>
  );
}

export function SecurityGroups() {
  const loaded = useLoad(() => networking<Group>("security-groups", { project_id: projectId() }), ["security_groups"]);
  const wanted = parameter("q").trim().toLowerCase();
  const button = (
    <Button look="primary" rule="network/create_security_group" onClick={create}>
      Create a security group
    </Button>
  );
  return (
    <Frame title="Security groups" create={button}>
      <Await {...loaded}>
        {(groups) => {
          if (groups.length === 0) {
            return (
              <Empty
                text="No security groups yet. They say which traffic reaches instances."
                command="kilonova security-group create web"
              />
            );
          }
          const found = groups
            .filter(({ id, name }) => id === wanted || name.toLowerCase().includes(wanted))
            .sort((a, b) => a.name.localeCompare(b.name));
          return found.length > 0 ? (
            found.map((group) => <GroupCard key={group.id} {...{ group, groups }} />)
          ) : (
            <NoMatch />
          );
        }}
      </Await>
    </Frame>
  );
}
