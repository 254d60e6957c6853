// Adding a host: the steps, and the join tokens that are valid.
import { list } from "../../api/http";
import { deletion, put } from "../../api/rest";
import { me } from "../../api/session";
import type { JoinToken, JoinTokenRequest } from "../../api/types";
import { date } from "../../format";
import { useLoad } from "../../live/load";
import { href } from "../../router";
import { Button } from "../../widgets/button";
import { Copyable } from "../../widgets/copy";
import { ask, tell } from "../../widgets/dialog";
import { Input } from "../../widgets/field";
import { Await, Card, Empty, Page } from "../../widgets/page";
import { Table } from "../../widgets/table";

const path = "/v1/membership/tokens";
export const joinRule = "kilonova:join_tokens:create";

function reveal([answer]: unknown[]) {
  const { token, expires_at } = answer as JoinToken;
  tell(
    "Run this on the new machine",
    <>
      <p class="notice warn">
        You get this secret only once. It lets any number of machines join until {date(expires_at)}.
      </p>
      <Copyable label="Join command" text={`sudo kilonova join ${token}`} />
    </>,
  );
}

const create = () =>
  ask({
    title: "Create a join token",
    verb: "Create",
    body: (
      <Input label="Hours until it expires" name="hours" type="number" min={1} max={8760} defaultValue="1" required />
    ),
    change: (values) => {
      const hours = values.number("hours");
      return {
        requests: [put(path, { ttl_seconds: 3600 * hours } satisfies JoinTokenRequest)],
        kilonova: [["join-token", "create", `-ttl=${hours}h`]],
      };
    },
    done: reveal,
  });

const revoke = ({ id }: JoinToken) =>
  ask({
    title: `Revoke the token ${id}?`,
    verb: "Revoke",
    danger: true,
    body: <p>Hosts that have registered with it stay.</p>,
    change: () => ({ ...deletion(path, id, ""), kilonova: [["join-token", "revoke", id]] }),
  });

export function AddHost() {
  const loaded = useLoad(() => list<JoinToken>(path, "tokens"));
  return (
    <Page
      title="Add a host"
      tools={
        <Button look="primary" rule={joinRule} onClick={create}>
          Create a join token
        </Button>
      }
    >
      <Card title="Steps" tools={<a href={href("hosts")}>All hosts</a>}>
        <ol>
          <li>Give the machine a fixed address, and install the package of Kilonova {me().version}.</li>
          <li>Create a join token.</li>
          <li>
            Run <code>sudo kilonova join TOKEN</code> on the machine. It then appears under Hosts.
          </li>
        </ol>
      </Card>
      <Card title="Join tokens">
        <Await {...loaded}>
          {(rows) => (
            <Table
              label="Join tokens"
              rows={rows}
              empty={<Empty text="No token is valid." command="kilonova join-token create" />}
              columns={{
                Id: ({ id }) => <code>{id}</code>,
                Admits: ({ role, host_id }) => (host_id ? <a href={href("hosts", host_id)}>one host</a> : `${role}s`),
                Expires: ({ expires_at }) => date(expires_at),
                Actions: (row) => (
                  <Button rule="kilonova:join_tokens:revoke" label={`Revoke ${row.id}`} onClick={() => revoke(row)}>
                    Revoke…
                  </Button>
                ),
              }}
            />
          )}
        </Await>
      </Card>
    </Page>
  );
}
