// The user's public ssh keys.

import { type Change, operands } from "../api/change";
import { compute, keypairs } from "../api/openstack";
import { deletion, post } from "../api/rest";
import { useLoad } from "../live/load";
import { Button } from "../widgets/button";
import { ask, askDelete } from "../widgets/dialog";
import { Input, type Values } from "../widgets/field";
import { Uses } from "../widgets/inventory";
import { Await, Empty, Page } from "../widgets/page";
import { Filter, Table } from "../widgets/table";
import { TextOrFile } from "../widgets/textfile";

const path = `${compute}/os-keypairs`;

/** Says why a text must not leave the browser, or "". Only one line in OpenSSH's public form may. */
function refusal(text: string): string {
  if (/PRIVATE KEY|PuTTY-User-Key/.test(text)) {
    return "This is a private key, and it was not sent. Use the file whose name ends in .pub.";
  }
  return /^(ssh|ecdsa|sk)-\S+ +AAAA.+$/.test(text) ? "" : "A public key is one line that begins like ssh-ed25519 AAAA.";
}

const keyOf = (values: Values) => values.text("key").trim();

function addition(values: Values): Change {
  const name = values.text("name");
  const key = keyOf(values);
  if (refusal(key)) return { requests: [] };
  return {
    requests: [post(path, { keypair: { name, public_key: key } })],
    input: key,
    kilonova: [["keypair", "create", operands(name), "-"]],
    openstack: [["keypair", "create", "--public-key=/dev/stdin", operands(name)]],
  };
}

const add = () =>
  ask({
    title: "Add a key",
    verb: "Add",
    body: (
      <>
        <Input label="Name" name="name" placeholder="laptop" maxLength={255} required />
        <TextOrFile
          label="Public key"
          name="key"
          rows={4}
          hint="The line in ~/.ssh/id_ed25519.pub. ssh-keygen makes one."
        />
      </>
    ),
    change: addition,
    mistake: (values) => refusal(keyOf(values)),
  });

const remove = (name: string) =>
  askDelete(
    `the key ${name}`,
    deletion(path, name, "keypair"),
    "Instances that have the key keep it.",
    <Uses kind="keypair" id={name} />,
  );

export default function Keys() {
  const loaded = useLoad(keypairs);
  const tools = (
    <>
      <Filter />
      <Button look="primary" rule="os_compute_api:os-keypairs:create" onClick={add}>
        Add a key
      </Button>
    </>
  );
  return (
    <Page title="Keys" tools={tools}>
      <Await {...loaded}>
        {(keys) => (
          <Table
            label="Keys"
            rows={keys}
            keyOf={({ name }) => name}
            search={({ name, fingerprint }) => [name, fingerprint]}
            empty={
              <Empty
                text="You have no keys yet. Add your public ssh key, and new instances let you log in with it."
                command="kilonova keypair create mine ~/.ssh/id_ed25519.pub"
              />
            }
            columns={{
              Name: ({ name }) => name,
              Type: ({ type }) => type,
              Fingerprint: ({ fingerprint }) => <code>{fingerprint}</code>,
              Actions: ({ name }) => (
                <Button rule="os_compute_api:os-keypairs:delete" label={`Delete ${name}`} onClick={() => remove(name)}>
                  Delete
                </Button>
              ),
            }}
          />
        )}
      </Await>
    </Page>
  );
}
