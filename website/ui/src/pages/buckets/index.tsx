import { list } from "../../api/http";
import { deletion, put } from "../../api/rest";
import type { Bucket } from "../../api/types";
import { date } from "../../format";
import { useLoad } from "../../live/load";
import { href } from "../../router";
import { Button } from "../../widgets/button";
import { ask, askDelete } from "../../widgets/dialog";
import { Input } from "../../widgets/field";
import { Await, Empty, Page } from "../../widgets/page";
import { Filter, Table } from "../../widgets/table";
import { inProject } from "../operations/recent";
import { BucketPage, bucketPath, readFolder } from "./objects";

const create = () =>
  ask({
    title: "Create a bucket",
    verb: "Create",
    body: (
      <Input
        label="Name"
        name="name"
        minLength={3}
        maxLength={63}
        hint="Lower-case letters, digits, dots and dashes. All projects share the names."
        required
      />
    ),
    change: (values) => ({ requests: [put(bucketPath(values.text("name").trim()))] }),
  });

async function remove(name: string) {
  const { objects, folders, versioning } = await readFolder(name, { versions: true });
  const content = versioning ? "objects and versions" : "objects";
  if (objects.length + folders.length > 0) throw new Error(`Delete the ${content} of ${name} first.`);
  askDelete(`the bucket ${name}`, deletion("/v1/buckets", name, ""), "Another project can then take its name.");
}

function Buckets() {
  const loaded = useLoad(() => list<Bucket>("/v1/buckets", "buckets"));
  const tools = (
    <>
      <Filter />
      <Button look="primary" rule="s3:manage" onClick={create}>
        Create a bucket
      </Button>
    </>
  );
  return (
    <Page title="Buckets" tools={tools}>
      <Await {...loaded}>
        {(rows) => (
          <Table
            label="Buckets"
            rows={rows}
            keyOf={({ name }) => name}
            search={({ name }) => [name]}
            empty={
              <Empty
                text="No buckets yet. A bucket keeps files, which programs reach by the S3 API."
                command="kilonova aws credentials -env"
              />
            }
            columns={{
              Name: ({ name, project_id }) => (
                <>
                  <a href={href("buckets", name)}>{name}</a> <span class="muted">{inProject(project_id)}</span>
                </>
              ),
              Created: ({ created_at }) => date(created_at),
              Actions: ({ name }) => (
                <Button rule="s3:manage" label={`Delete ${name}`} onClick={() => remove(name)}>
                  Delete…
                </Button>
              ),
            }}
          />
        )}
      </Await>
    </Page>
  );
}

export default function BucketPages({ path: [name] }: { path: string[] }) {
  return name ? <BucketPage key={name} bucket={name} /> : <Buckets />;
}
