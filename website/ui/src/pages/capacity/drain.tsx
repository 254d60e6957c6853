// Draining a host: the plan, and then the progress.
import { option } from "../../api/change";
import { ApiError, get, send } from "../../api/http";
import type { Drain, DrainItem, DrainOptions, DrainPlan, HostRow } from "../../api/types";
import { count, gibibytes } from "../../format";
import { useLoad } from "../../live/load";
import { Button } from "../../widgets/button";
import { ask } from "../../widgets/dialog";
import { Check, Input, type Values } from "../../widgets/field";
import { Await, Card, Failure } from "../../widgets/page";
import { Meter, State } from "../../widgets/state";
import { Table } from "../../widgets/table";

export const drainRule = "kilonova:hosts:drain";

const pathOf = ({ id }: HostRow) => `/v1/hosts/${id}/drain`;
const itemsOf = (drain?: Drain) => [...(drain?.instances ?? []), ...(drain?.volumes ?? [])];
const doneIn = (items: DrainItem[]) => items.filter(({ state }) => state === "done").length;

const optionsOf = (values: Values): DrainOptions => ({
  no_restart: values.checked("no_restart") || undefined,
  volumes: values.checked("volumes") || undefined,
});

const howOf = ({ moved, not_live, reason, copy_gib }: DrainItem) =>
  [reason || moved, !reason && not_live, !reason && copy_gib > 0 && `copies up to ${gibibytes(copy_gib)}`]
    .filter(Boolean)
    .join(", ");

function Preview({ row, options }: { row: HostRow; options: DrainOptions }) {
  const body = { ...options, hosts: [row.id] };
  const loaded = useLoad(
    (signal) => send<DrainPlan>({ method: "PUT", path: "/v1/drain/plan", body, signal }),
    [],
    [body],
  );
  return (
    <Await {...loaded}>
      {({ drains: [drain], complete, partial }) => {
        const items = itemsOf(drain).sort((a, b) => Number(a.state === "done") - Number(b.state === "done"));
        return (
          <>
            <p class={`notice ${complete ? "good" : "warn"}`} role="status">
              <strong>
                {items.length > 0
                  ? `${count(doneIn(items))} of ${count(items.length)} can migrate.`
                  : "Nothing has to migrate."}
              </strong>{" "}
              {partial ? "The time for planning ran out, so more may migrate." : "Nothing has changed yet."}
            </p>
            <div class="plan" tabIndex={items.length > 0 ? 0 : undefined}>
              <Table
                label="Plan"
                rows={items}
                empty={null}
                columns={{
                  Name: (item) => `${drain?.volumes?.includes(item) ? "volume " : ""}${item.name || item.id}`,
                  "Would go to": ({ state, host }) => (state === "done" ? host : <State is={state} tone="warn" />),
                  How: howOf,
                }}
              />
            </div>
          </>
        );
      }}
    </Await>
  );
}

export const askDrain = (row: HostRow) =>
  ask({
    title: `Drain ${row.name}`,
    verb: "Drain",
    body: (values) => (
      <>
        <Input label="Reason" name="reason" maxLength={255} hint="The host stays disabled until you enable it." />
        <Check label="Leave running guests that cannot migrate live" name="no_restart" />
        <Check label="Also migrate volumes whose only copy is here" name="volumes" />
        <Preview row={row} options={optionsOf(values)} />
      </>
    ),
    change: (values) => {
      const body = { ...optionsOf(values), reason: values.text("reason") || undefined };
      const flags = [body.no_restart && "-no-restart", body.volumes && "-volumes", option("-reason", body.reason)];
      return {
        requests: [{ method: "PUT", path: pathOf(row), body }],
        kilonova: [["host", "drain", ...flags, row.name]],
      };
    },
  });

const cancel = (row: HostRow) =>
  ask({
    title: `Cancel the drain of ${row.name}?`,
    verb: "Cancel the drain",
    body: <p>The running migrations finish, and no others begin. The host stays disabled.</p>,
    change: () => ({
      requests: [{ method: "DELETE", path: pathOf(row) }],
      kilonova: [["host", "drain", "-cancel", row.name]],
    }),
  });

export function DrainProgress({ row }: { row: HostRow }) {
  const { data: drain, error } = useLoad(
    () => get<Drain>(pathOf(row)),
    ({ table, entity }) => (table === "drains" && entity.host_id === row.id) || entity.id === row.id,
    [row.id],
    500,
  );
  if (error instanceof ApiError && error.status === 404) return null;
  if (!drain) return <Failure error={error} />;
  const items = itemsOf(drain);
  const tools = (
    <>
      <span role="status">
        <State is={drain.status} />
      </span>
      {drain.status === "running" && (
        <Button rule={drainRule} onClick={() => cancel(row)}>
          Cancel…
        </Button>
      )}
    </>
  );
  return (
    <Card title={row.draining ? "Drain" : "Last drain"} tools={tools}>
      <Failure error={error} />
      {drain.reason && <p>{drain.reason}</p>}
      <Meter label="Migrated" used={doneIn(items)} limit={items.length} progress />
      <Table
        label="Migrations"
        rows={items}
        empty={null}
        columns={{
          Name: ({ name, id }) => name || id,
          State: ({ state }) => <State is={state} />,
          Host: ({ host }) => host,
          How: howOf,
        }}
      />
    </Card>
  );
}
