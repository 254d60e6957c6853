// The servers, the gossip pool, the leader's duties, the volume stores and the certificates.
import { get, list, respond } from "../api/http";
import { me } from "../api/session";
import type { Member, Peer, Self, VolumeStore } from "../api/types";
import { count, date, duration, gibibytes } from "../format";
import { type Loaded, useLoad } from "../live/load";
import { usePeers } from "../live/peers";
import { href } from "../router";
import { Button } from "../widgets/button";
import { ask } from "../widgets/dialog";
import { Await, Card, Empty, Page } from "../widgets/page";
import { State } from "../widgets/state";
import { Filter, Table } from "../widgets/table";

const transfer = () =>
  ask({
    title: "Transfer the leadership?",
    verb: "Transfer",
    body: <p>Another voter becomes the leader. Changes wait for a moment, and running operations go on.</p>,
    change: () => ({
      requests: [{ method: "POST", path: "/v1/operator/raft/transfer-leadership" }],
      kilonova: [["operator", "raft", "transfer-leadership"]],
    }),
  });

function Servers({ peers }: { peers: Loaded<Peer[]> }) {
  const successor = peers.data?.some(({ voter, leader, health }) => voter && !leader && health === "ok");
  const tools = (
    <Button rule="kilonova:operator:raft:transfer" off={!successor && "No other voter is healthy."} onClick={transfer}>
      Transfer leadership…
    </Button>
  );
  return (
    <Card title="Servers" tools={tools}>
      <Await {...peers}>
        {(rows) => (
          <Table
            label="Raft peers"
            rows={rows}
            empty={<Empty text="The servers have not formed a cluster yet." />}
            columns={{
              Name: ({ name, id }) => name || id,
              Health: ({ health }) => (
                <State is="" tone={health === "ok" ? "good" : "bad"}>
                  <span class="wraps">{health}</span>
                </State>
              ),
              Role: ({ leader, voter }) => (leader ? <strong>leader</strong> : voter ? "voter" : "no vote yet"),
              Address: ({ addr }) => addr,
              "Applied index": ({ applied_index }) => (applied_index ? count(applied_index) : ""),
              "Log format": ({ format }) => format || "",
              "Image data": ({ images }) => images,
            }}
          />
        )}
      </Await>
    </Card>
  );
}

function Members({ members }: { members: Loaded<Member[]> }) {
  const versions = new Map<string, number>();
  for (const { tags } of members.data ?? []) {
    if (tags.version) versions.set(tags.version, (versions.get(tags.version) ?? 0) + 1);
  }
  const summary = [...versions].map(([version, n]) => `${count(n)} on ${version}`).join(", ");
  const rank = ({ status, role }: Member) => (status === "failed" ? 0 : role.includes("server") ? 1 : 2);
  return (
    <Card title="Members" tools={versions.size > 1 ? <State is={summary} tone="warn" /> : <small>{summary}</small>}>
      <Await {...members}>
        {(rows) => (
          <Table
            label="Members"
            rows={rows.toSorted((a, b) => rank(a) - rank(b))}
            keyOf={({ name }) => name}
            search={({ name, addr, role, status, tags }) => [name, addr, role, status, tags.version, tags.zone]}
            empty={<Empty text="No agent gossips yet." command="kilonova join-token create" />}
            columns={{
              Name: ({ name }) => name,
              State: ({ status }) => <State is={status} />,
              Role: ({ role }) => role,
              Address: ({ addr }) => addr,
              Zone: ({ tags }) => tags.zone,
              Version: ({ tags }) => tags.version,
            }}
          />
        )}
      </Await>
    </Card>
  );
}

/** Only the leader knows its duties, and any server may be answering. */
function Duties({ self, members = [] }: { self: Self; members?: Member[] }) {
  const failures = self.duties
    .filter(({ last_error }) => last_error)
    .map(({ name, last_error }) => (
      <p key={name} class="notice warn">
        <strong>{name}</strong>: {last_error}
      </p>
    ));
  if (!self.leader) {
    const { name, tags } = members.find((member) => member.tags.id === self.leader_id) ?? {};
    return (
      <>
        {failures}
        <Empty text="This server does not lead, and only the leader shows its duties.">
          {tags?.http?.match(/^https?:/) && <a href={tags.http + href("cluster")}>Open this page on {name}</a>}
        </Empty>
      </>
    );
  }
  return failures.length > 0 ? failures : <State is="ok">No duty is failing.</State>;
}

function Stores() {
  const loaded = useLoad(() => list<VolumeStore>("/v1/volume-stores", "stores"), ["hosts", "volumes"], [], 15_000);
  return (
    <Card title="Volume stores">
      <Await {...loaded}>
        {(rows) => (
          <Table
            label="Volume stores"
            rows={rows.toSorted((a, b) => Number(a.status === "up") - Number(b.status === "up"))}
            keyOf={({ host_id, name }) => `${host_id} ${name}`}
            search={({ host, name, zone, status }) => [host, name, zone, status]}
            empty={<Empty text="No host has a volume store. Add one to the configuration of a host to get volumes." />}
            columns={{
              Host: ({ host_id, host }) => <a href={href("hosts", host_id)}>{host}</a>,
              Store: ({ name }) => name,
              State: ({ status, reason }) => (
                <>
                  <State is={status} /> {reason}
                </>
              ),
              Volumes: ({ volumes }) => count(volumes),
              Promised: ({ promised_gib }) => gibibytes(promised_gib),
              Free: ({ free_gib, total_gib }) => `${gibibytes(free_gib)} of ${gibibytes(total_gib)}`,
            }}
          />
        )}
      </Await>
    </Card>
  );
}

const soon = 30 * 86_400_000;

/** Only the metrics have these: the server's own certificates, and those of the hosts that report to it. */
async function readExpiries() {
  const text = await (await respond({ method: "GET", path: "/v1/metrics" })).text();
  const lines = /^kilonova_certificate_expiry_timestamp_seconds\{certificate="(.*?)",host="(.*?)"\} (\S+)/gm;
  return [...text.matchAll(lines)]
    .map(([, use = "", host = "", at]) => ({ id: `${use} ${host}`, use, host, at: Number(at) }))
    .sort((a, b) => a.at - b.at);
}

function Expiry({ at }: { at: number }) {
  const left = 1000 * at - Date.now();
  if (left <= 0) return <State is="expired" tone="bad" />;
  return <State is={`in ${duration(left)}`} tone={left < soon ? "warn" : "good"} />;
}

const Certificates = () => (
  <Card title="Certificates" tools={<small>of this server, and of the hosts that report to it</small>}>
    <Await {...useLoad(readExpiries)}>
      {(rows) => (
        <Table
          label="Certificates"
          rows={rows}
          search={({ use, host }) => [use, host]}
          empty={<Empty text="This server runs without TLS." command="kilonova tls ca create" />}
          columns={{
            Of: ({ host }) => host || "this server",
            Certificate: ({ use }) => use.toUpperCase(),
            Expires: ({ at }) => <Expiry at={at} />,
            Date: ({ at }) => date(at),
          }}
        />
      )}
    </Await>
  </Card>
);

export default function Cluster() {
  const peers = usePeers();
  const shape = peers.data?.map(({ id, health, leader }) => [id, health, leader]);
  const members = useLoad(() => list<Member>("/v1/agent/members", "members"), ["hosts"], [shape], 15_000);
  const self = useLoad(() => get<Self>("/v1/agent/self"), ["hosts"], [shape], 15_000);
  return (
    <Page title="Cluster" tools={<Filter hint="Filter the lists" />}>
      <Servers peers={peers} />
      <Card title="Duties of the leader">
        <Await {...self}>{(data) => <Duties self={data} members={members.data} />}</Await>
      </Card>
      <Members members={members} />
      {me().services.volume && <Stores />}
      <Certificates />
    </Page>
  );
}
