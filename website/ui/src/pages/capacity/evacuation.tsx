// A host that is down: where its instances could go, the proof that it is off, and the evacuation.
import { type Change, combine, option, perform } from "../../api/change";
import { get } from "../../api/http";
import { compute } from "../../api/openstack";
import type { Failover, FailoverInstance, Host } from "../../api/types";
import { count, counted } from "../../format";
import { useLoad } from "../../live/load";
import { href } from "../../router";
import { Button } from "../../widgets/button";
import { ask, closeDialog } from "../../widgets/dialog";
import { Check, Input } from "../../widgets/field";
import { Await, Card, Empty } from "../../widgets/page";
import { State } from "../../widgets/state";
import { Table } from "../../widgets/table";
import { applyToAll, evacuation, ruleOf } from "../instances/actions";

export const serviceRule = ruleOf("os-services:update");

const runsTwice = "If it is not off, evacuated guests run twice.";

const fence = ({ id, name }: Host) =>
  ask({
    title: `Fence ${name}`,
    verb: "Fence",
    danger: true,
    confirm: name,
    body: (values) => (
      <>
        <p>Its fence agent cuts the power, so that its instances can be evacuated.</p>
        <Check label="Use no fence agent: I have made sure that it is off" name="off" />
        {values.checked("off") && <p class="notice warn">{runsTwice}</p>}
        <Input label="Reason" name="reason" maxLength={255} />
      </>
    ),
    change: (values) => {
      const body = { confirm_off: values.checked("off"), reason: values.text("reason") || undefined };
      return {
        requests: [{ method: "PUT", path: `/v1/hosts/${id}/fence`, body }],
        kilonova: [["host", "fence", body.confirm_off && "-confirm-off", option("-reason", body.reason), name]],
      };
    },
  });

const force = ({ id, name }: Host, forced_down: boolean): Change => ({
  requests: [{ method: "PUT", path: `${compute}/os-services/${id}`, body: { forced_down } }],
  openstack: [["compute", "service", "set", forced_down ? "--down" : "--up", name, "nova-compute"]],
});

const forceDown = (host: Host) =>
  ask({
    title: `Force ${host.name} down`,
    verb: "Force down",
    danger: true,
    confirm: host.name,
    body: <p>You state that it is off, and it counts as down until you undo this. {runsTwice}</p>,
    change: () => force(host, true),
  });

function evacuate(host: Host, ready: FailoverInstance[]) {
  const losing = ready.filter(({ loses_disks }) => loses_disks).length;
  ask({
    title: `Evacuate ${counted(ready.length, "instance")} from ${host.name}`,
    verb: "Evacuate",
    danger: true,
    confirm: host.name,
    body: (
      <p>
        They are built again on other hosts, with their volumes and addresses.{" "}
        {losing > 0 && (
          <strong>{counted(losing, "instance")} will get blank local disks. The old ones stay on this host.</strong>
        )}
      </p>
    ),
    change: () => combine(ready.map(({ id }) => evacuation(id))),
    run: () => {
      closeDialog(); // it would cover the button that cancels the rest
      return applyToAll({ name: "Evacuate", change: ({ id }) => evacuation(id) }, ready);
    },
  });
}

function Plan({ fates }: { fates: FailoverInstance[] }) {
  const movable = fates.filter(({ verdict }) => verdict === "movable");
  const unfenced = movable.some(({ needs_fencing }) => needs_fencing);
  return (
    <>
      <p class={`notice ${unfenced || movable.length < fates.length ? "warn" : "good"}`} role="status">
        <strong>
          {count(movable.length)} of {count(fates.length)} can be built again elsewhere.
        </strong>{" "}
        {unfenced && "Fence the host first: its guests may still be running."}
      </p>
      <Table
        label="Plan"
        rows={fates}
        empty={null}
        columns={{
          Name: ({ id, name }) => <a href={href("instances", id)}>{name}</a>,
          "Would go to": ({ verdict, to }) => (verdict === "movable" ? to : <State is={verdict} tone="bad" />),
          Note: ({ filter, reason, loses_disks }) =>
            [filter, reason, loses_disks && "loses its local disks"].filter(Boolean).join(", "),
        }}
      />
    </>
  );
}

export function Evacuation({ host }: { host: Host }) {
  // The server simulates the loss of every host for this.
  const loaded = useLoad(
    () => get<Failover>("/v1/capacity/failover"),
    ({ table, entity }) => table === "hosts" && entity.id === host.id,
    [host.id],
    5000,
  );
  const fates = loaded.data?.domains.find(({ name }) => name === host.name)?.instances;
  const ready = fates?.filter(({ verdict, needs_fencing }) => verdict === "movable" && !needs_fencing) ?? [];
  const why = fates?.some(({ needs_fencing }) => needs_fencing)
    ? "Fence the host first."
    : "No instance can be evacuated.";
  const tools = (
    <>
      {host.forced_down ? (
        <Button rule={serviceRule} onClick={() => perform(force(host, false))}>
          Undo forced down
        </Button>
      ) : (
        <Button rule={serviceRule} onClick={() => forceDown(host)}>
          Force down…
        </Button>
      )}
      <Button rule="kilonova:hosts:fence" off={!!host.fence && "It is fenced."} onClick={() => fence(host)}>
        Fence…
      </Button>
      <Button
        look="primary"
        rule={ruleOf("os-evacuate")}
        off={!ready.length && why}
        onClick={() => evacuate(host, ready)}
      >
        Evacuate…
      </Button>
    </>
  );
  return (
    <Card title={`Evacuation of ${host.name}`} tools={tools}>
      <Await {...loaded}>
        {({ partial }) =>
          fates?.length ? (
            <Plan fates={fates} />
          ) : !fates && partial ? (
            <Empty text="The time for planning ran out before this host. Evacuate each instance on its page." />
          ) : (
            <Empty text="No instance is left on this host." />
          )
        }
      </Await>
    </Card>
  );
}
