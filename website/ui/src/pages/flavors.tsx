import { type Change, operands } from "../api/change";
import { list, send } from "../api/http";
import { compute, type Flavor } from "../api/openstack";
import { deletion, orDelete, post } from "../api/rest";
import { count, gibibytes, mebibytes } from "../format";
import { useLoad } from "../live/load";
import { Button } from "../widgets/button";
import { ask, askDelete } from "../widgets/dialog";
import { Input, linesOf, pairsOf, TextArea, type Values } from "../widgets/field";
import { Uses } from "../widgets/inventory";
import { Await, Empty, Page } from "../widgets/page";
import { Filter, Table } from "../widgets/table";
import { ruleOf } from "./instances/actions";

const path = `${compute}/flavors`;

function creation(values: Values): Change {
  const name = values.text("name");
  const [vcpus, ram, disk] = ["vcpus", "ram", "disk"].map(values.number);
  const specs = linesOf(values.text("specs"));
  const extra_specs = pairsOf(values.text("specs"));
  const addSpecs = ([answer]: unknown[]) => {
    const { id } = (answer as { flavor: Flavor }).flavor;
    return orDelete(`${path}/${id}`, () => send(post(`${path}/${id}/os-extra_specs`, { extra_specs })));
  };
  const flags = (flag: string) => specs.map((spec) => `${flag}=${spec}`);
  return {
    requests: [{ method: "POST", path, body: { flavor: { name, vcpus, ram, disk } } }],
    follow: specs.length > 0 ? addSpecs : undefined,
    kilonova: [
      ["flavor", "create", `-vcpus=${vcpus}`, `-memory=${ram}`, `-disk=${disk}`, flags("-spec"), operands(name)],
    ],
    openstack: [
      ["flavor", "create", `--vcpus=${vcpus}`, `--ram=${ram}`, `--disk=${disk}`, flags("--property"), operands(name)],
    ],
  };
}

const create = () =>
  ask({
    title: "Create a flavor",
    verb: "Create",
    body: (
      <>
        <Input label="Name" name="name" required />
        <div class="pair">
          <Input label="vCPUs" name="vcpus" type="number" min={1} defaultValue={1} required />
          <Input label="Memory in MiB" name="ram" type="number" min={1} defaultValue={1024} required />
        </div>
        <Input
          label="Disk in GiB"
          name="disk"
          type="number"
          min={0}
          defaultValue={10}
          required
          hint="0 is for instances that boot from volumes."
        />
        <TextArea label="Extra specs" name="specs" rows={2} hint="One KEY=VALUE on each line." />
      </>
    ),
    change: creation,
    mistake: (values) => {
      const bad = linesOf(values.text("specs")).find((spec) => spec.indexOf("=") < 1);
      return bad && `The extra spec “${bad}” is not KEY=VALUE.`;
    },
  });

const CreateFlavor = () => (
  <Button look="primary" rule={ruleOf("os-flavor-manage:create")} onClick={create}>
    Create flavor
  </Button>
);

const remove = ({ id, name }: Flavor) =>
  askDelete(
    `the flavor ${name}`,
    deletion(path, id, "flavor"),
    "Its instances keep their size.",
    <Uses kind="flavor" id={id} />,
  );

const FlavorTable = () => (
  <Await {...useLoad(() => list<Flavor>(`${path}/detail?is_public=None&sort_key=memory_mb`, "flavors"))}>
    {(rows) => (
      <Table
        label="Flavors"
        rows={rows}
        search={({ id, name }) => [id, name]}
        empty={
          <Empty
            text="No flavors yet. A flavor is a size of instances."
            command="kilonova flavor create -vcpus 2 -memory 4096 -disk 40 medium"
          />
        }
        columns={{
          Name: ({ name }) => name,
          vCPUs: ({ vcpus }) => count(vcpus),
          Memory: ({ ram }) => mebibytes(ram),
          Disk: ({ disk }) => (disk ? gibibytes(disk) : "none"),
          For: (flavor) => (flavor["os-flavor-access:is_public"] ? "all projects" : "chosen projects"),
          "Extra specs": ({ extra_specs }) =>
            Object.entries(extra_specs ?? {}).map(([key, value]) => (
              <div key={key}>
                <code>{`${key}=${value}`}</code>
              </div>
            )),
          Actions: (flavor) => (
            <Button
              rule={ruleOf("os-flavor-manage:delete")}
              label={`Delete ${flavor.name}`}
              onClick={() => remove(flavor)}
            >
              Delete…
            </Button>
          ),
        }}
      />
    )}
  </Await>
);

export default function Flavors() {
  const tools = (
    <>
      <Filter />
      <CreateFlavor />
    </>
  );
  return (
    <Page title="Flavors" tools={tools}>
      <FlavorTable />
    </Page>
  );
}
