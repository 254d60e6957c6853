import { get } from "../../api/http";
import { type Image, image, images } from "../../api/openstack";
import { me, projectId } from "../../api/session";
import { age, bytes } from "../../format";
import { useLoad } from "../../live/load";
import { Button, Menu } from "../../widgets/button";
import { Await, Empty, Page } from "../../widgets/page";
import { State } from "../../widgets/state";
import { Filter, Table } from "../../widgets/table";
import { askDistribution, askImport, askUpload, askVisibility } from "./forms";
import { askRemove } from "./remove";
import { uploads } from "./upload";

type Row = Image & { os_glance_failed_import?: string };
type Tasks = { tasks: { status: string; message: string }[] };

function FailedImport({ id }: { id: string }) {
  const tasks = useLoad(() => get<Tasks>(`${image}/images/${id}/tasks`)).data?.tasks;
  return (
    <>
      <State is="import failed" />
      <small class="aside">{tasks?.findLast(({ status }) => status === "failure")?.message}</small>
    </>
  );
}

function Status({ id, name, status, os_glance_failed_import }: Row) {
  const percent = uploads.value[id]?.percent;
  if (percent === undefined) {
    if (status !== "queued") return <State is={status} />;
    return os_glance_failed_import ? <FailedImport id={id} /> : <State is="no data" />;
  }
  return (
    <div class="upload">
      <State is="uploading">{percent < 100 ? `uploading ${percent} %` : "storing"}</State>
      <div class="bar" role="progressbar" aria-label={`Upload of ${name}`} aria-valuenow={percent}>
        <div style={{ width: `${percent}%` }} />
      </div>
    </div>
  );
}

function Actions({ row }: { row: Row }) {
  const running = uploads.value[row.id];
  if (running) {
    return (
      <Button label={`Cancel the upload of ${row.name}`} onClick={running.cancel}>
        Cancel
      </Button>
    );
  }
  const off = row.owner !== projectId() && !me().admin && "The image belongs to another project.";
  return (
    <Menu text="⋯" label={`Actions for ${row.name || row.id}`}>
      <Button rule="modify_image" off={off} onClick={() => askVisibility(row)}>
        Visibility…
      </Button>
      <Button
        rule="delete_image"
        off={off || (row.protected && "The image is protected.")}
        onClick={() => askRemove(row)}
      >
        Delete…
      </Button>
    </Menu>
  );
}

export default function Images() {
  const loaded = useLoad<Row[]>(images, ["images"]);
  const tools = (
    <>
      <Filter />
      <Button rule="add_image" onClick={askImport}>
        Import from a URL
      </Button>
      <Button rule="add_image" onClick={askUpload}>
        Upload an image
      </Button>
      <Button look="primary" rule="add_image" onClick={askDistribution}>
        Add a distribution
      </Button>
    </>
  );
  return (
    <Page title="Images" tools={tools}>
      <Await {...loaded}>
        {(rows) => (
          <Table
            label="Images"
            rows={rows}
            search={(row) => [row.name, row.id, row.status, row.visibility, row.disk_format]}
            empty={
              <Empty
                text="No images yet. An instance boots from one: upload a disk, or fetch a distribution's."
                command="kilonova image create debian-13"
              />
            }
            columns={{
              Name: (row) => row.name || row.id,
              State: (row) => <Status {...row} />,
              Format: (row) => row.disk_format,
              Size: (row) => (row.size === null ? "" : bytes(row.size)),
              Visibility: (row) => row.visibility,
              Age: (row) => age(row.created_at),
              Actions: (row) => <Actions row={row} />,
            }}
          />
        )}
      </Await>
    </Page>
  );
}
