// The running and past operations of all projects.
import { useState } from "preact/hooks";
import type { Operation } from "../../api/types";
import { date, words } from "../../format";
import { hosts } from "../../live/rows";
import { go, href, parameter, setParameter } from "../../router";
import { Button } from "../../widgets/button";
import { Choice } from "../../widgets/choice";
import { ask } from "../../widgets/dialog";
import { Await, Empty, Facts, Page } from "../../widgets/page";
import { State } from "../../widgets/state";
import { Steps } from "../instances/history";
import { InstanceLink, instanceName, kindOf, nameOf, Took, useOperations } from "./recent";

const pageSize = 50;
/** More hosts make no useful menu. The page of each links to its operations. */
const maxHosts = 500;

const kinds = `create delete start stop reboot-soft reboot-hard live-migration migrate resize evacuate rebuild shelve
  unshelve rescue createImage attach_interface detach_interface attach_volume detach_volume`.split(/\s+/);

const cancel = ({ id, kind, instance_id }: Operation) =>
  ask({
    title: `Cancel the ${kindOf(kind)} of ${instanceName(instance_id)}?`,
    verb: "Fail and undo",
    danger: true,
    body: (
      <p>
        Its present step fails, and the operation is undone. A build or a delete leaves the instance in the state error,
        and a migration leaves it on its old host.
      </p>
    ),
    change: () => ({
      requests: [{ method: "PUT", path: `/v1/operations/${id}/cancel` }],
      kilonova: [["operation", "cancel", id]],
    }),
  });

function Row({ operation: op }: { operation: Operation }) {
  const [open, setOpen] = useState(false);
  const who = [nameOf("user", op.user_id), nameOf("project", op.project_id)].filter(Boolean).join(" in ");
  const facts = { Instance: <InstanceLink id={op.instance_id} />, Request: op.request_id, Id: <code>{op.id}</code> };
  return (
    <details class="operation" onToggle={({ currentTarget }) => setOpen(currentTarget.open)}>
      <summary>
        <strong>{instanceName(op.instance_id)}</strong> <span>{kindOf(op.kind)}</span>{" "}
        <State is={op.status}>{op.finished_at ? op.status : `${op.status}: ${words(op.step)}`}</State>{" "}
        <span class="muted">{who}</span> <span class="muted">{date(op.created_at)}</span>{" "}
        <span>
          <Took operation={op} />
        </span>
      </summary>
      {open && (
        <div>
          {op.error && <p class="notice bad">{op.error}</p>}
          <Steps operation={op} />
          <Facts of={facts} />
          {op.status === "running" && (
            <Button rule="kilonova:operations:cancel" onClick={() => cancel(op)}>
              Cancel…
            </Button>
          )}
        </div>
      )}
    </details>
  );
}

function Hosts() {
  const all = hosts.all ?? [];
  const names = all.length > maxHosts ? [] : all.map(({ name }) => name);
  names.sort(new Intl.Collator("en", { numeric: true }).compare);
  return <Choice label="Host" name="host" options={[["", "any"], ...names.map((n): [string, string] => [n, n])]} />;
}

export default function Operations() {
  const [state, kind, host, marker] = [parameter("state"), parameter("kind"), parameter("host"), parameter("before")];
  const [active, failed] = [state === "running", state === "failed"];
  const loaded = useOperations({ active, failed, kind, host, marker, limit: pageSize });
  const tools = (
    <>
      <Choice
        label="State"
        name="state"
        options={[
          ["", "any"],
          ["running", "running"],
          ["failed", "failed"],
        ]}
      />
      <Choice label="Kind" name="kind" options={[["", "any"], ...kinds.map((k): [string, string] => [k, kindOf(k)])]} />
      <Hosts />
    </>
  );
  const empty =
    state || kind || host || marker ? (
      <Empty text="No operation matches.">
        <Button onClick={() => go(href("operations"))}>Clear the filter</Button>
      </Empty>
    ) : (
      <Empty
        text="No operations yet. Each change of an instance appears here, with its steps."
        command="kilonova instance run -flavor m1.tiny -image kilonova-guest hello"
      />
    );
  return (
    <Page title="Operations" tools={tools}>
      <Await {...loaded}>
        {(all) =>
          all.length === 0 ? (
            empty
          ) : (
            <>
              <section class="card operations" aria-label="Operations">
                {all.map((op) => (
                  <Row key={op.id} operation={op} />
                ))}
              </section>
              <div class="buttons">
                {marker && <Button onClick={() => setParameter("before", "")}>Newest</Button>}
                {all.length === pageSize && (
                  <Button onClick={() => setParameter("before", all.at(-1)?.id ?? "")}>Older</Button>
                )}
              </div>
            </>
          )
        }
      </Await>
    </Page>
  );
}
