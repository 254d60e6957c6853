import { useMemo, useState } from "preact/hooks";
import { me, projectId } from "../../api/session";
import type { InstanceRow } from "../../api/types";
import { count } from "../../format";
import { useLoad } from "../../live/load";
import { hosts, instances, maxRows, readRows } from "../../live/rows";
import { go, href, parameter, setParameter } from "../../router";
import { Button, Menu } from "../../widgets/button";
import { type Column, Grid } from "../../widgets/grid";
import { Await, Empty, Page } from "../../widgets/page";
import { AllProjects, isEverywhere } from "../../widgets/projects";
import { Filter, NoMatch } from "../../widgets/table";
import { Age, nameOf } from "../operations/recent";
import { maxMeasured, sortsByUsage, usageColumns, useUsage } from "../usage/data";
import { ActionButtons, CopyActions, common, migrate, others, remove, ruleOf } from "./actions";
import { matcher, serverFilter } from "./filter";
import { InstanceState, stateOf } from "./status";

const Project = ({ id }: { id: string }) => <>{nameOf("project", id) || id.slice(0, 8)}</>;

type Sortable = Column<InstanceRow> & { key: (row: InstanceRow) => string | number; operator?: boolean };

const text = (heading: string, width: string, key: (row: InstanceRow) => string): Sortable => ({
  heading,
  width,
  key,
  cell: key,
});

const columns: Sortable[] = [
  {
    ...text("Name", "minmax(9rem, 2fr)", (row) => row.name),
    cell: (row) => (
      <a href={href("instances", row.id)} tabIndex={-1}>
        {row.name}
      </a>
    ),
  },
  {
    ...text("State", "minmax(11.5rem, 1.3fr)", stateOf),
    cell: (row) => (
      <>
        <InstanceState {...row} />{" "}
        {row.state === "error" && (
          <a href={href("instances", row.id)} tabIndex={-1} title={row.fault}>
            Why
          </a>
        )}
      </>
    ),
  },
  text("Address", "minmax(8rem, 1.8fr)", (row) => [...new Set([...row.floating, ...row.addresses])].join(", ")),
  text("Flavor", "minmax(6rem, 1fr)", (row) => row.flavor),
  { ...text("Host", "minmax(6rem, 1fr)", (row) => row.host), operator: true },
  { ...text("Project", "minmax(6rem, 1fr)", (row) => row.project_id), cell: (row) => <Project id={row.project_id} /> },
  text("Zone", "minmax(4rem, 1fr)", (row) => row.zone),
  text("Tags", "minmax(4rem, 1fr)", (row) => row.tags.join(", ")),
  { heading: "Age", width: "5rem", key: (row) => -row.created, cell: (row) => <Age of={row.created} /> },
];

const collator = new Intl.Collator("en", { numeric: true });

function sorted(rows: InstanceRow[], sort: string, by: Sortable[]): InstanceRow[] {
  const key = by.find(({ heading }) => heading === sort.replace("-", ""))?.key;
  if (!key) return rows;
  const sign = sort.startsWith("-") ? -1 : 1;
  const keyed = rows.map((row) => ({ row, by: key(row) }));
  keyed.sort(({ by: a }, { by: b }) => sign * (typeof a === "number" ? a - Number(b) : collator.compare(a, String(b))));
  return keyed.map(({ row }) => row);
}

/** While the tab has only the newest instances, the server finds the older ones, by what it understands of the filter. */
function useRows(filter: string, project: string) {
  const partial = instances.missing.value > 0 && (filter !== "" || (me().admin && project !== ""));
  const wanted = partial && { ...serverFilter(filter), project: me().admin ? project : "", limit: maxRows / 10 };
  const found = useLoad(
    async () => (wanted ? readRows<InstanceRow>("instances", wanted) : undefined),
    partial ? ["instances"] : [],
    [wanted],
    10_000,
  );
  const held = instances.all;
  const rows = useMemo(() => {
    const all = found.data ? held?.concat(found.data.rows.filter(({ id }) => !instances.find(id))) : held;
    const matches = matcher(filter);
    return filter || project ? all?.filter((row) => (!project || row.project_id === project) && matches(row)) : all;
  }, [held, found.data, filter, project, filter.includes("host:") && me().admin && hosts.all?.length]);
  const complete = !!found.data && found.data.total === found.data.rows.length;
  return { rows, error: instances.error.value ?? found.error, unseen: complete ? 0 : instances.missing.value };
}

export const CreateButton = () => (
  <Button look="primary" rule={ruleOf("servers:create")} onClick={() => go(href("instances", "new"))}>
    Create
  </Button>
);

export function InstanceList() {
  const [filter, sort, everywhere] = [parameter("q"), parameter("sort"), isEverywhere()];
  const { rows: matching, error, unseen } = useRows(filter, everywhere ? "" : projectId());
  const few = !!instances.all && instances.all.length + instances.missing.value <= maxMeasured;
  const usage = useUsage("instances", (few || sortsByUsage(sort)) && { all_projects: everywhere });
  const allColumns = columns.toSpliced(-1, 0, ...usageColumns(usage));
  const rows = useMemo(() => matching && sorted(matching, sort, allColumns), [matching, sort, usage]);
  const [chosen, setChosen] = useState(new Set<string>());
  const [hidden, setHidden] = useState(localStorage.getItem("hidden-columns") ?? "Zone Tags Disk I/O Traffic");
  const targets = useMemo(() => (chosen.size > 0 && rows?.filter(({ id }) => chosen.has(id))) || [], [rows, chosen]);
  const offered = allColumns.filter(({ heading, operator }) =>
    heading === "Project" ? everywhere : !operator || me().admin,
  );
  const toggle = (heading: string) => {
    const next = hidden.includes(heading) ? hidden.replace(heading, "") : `${hidden} ${heading}`;
    localStorage.setItem("hidden-columns", next.trim());
    setHidden(next.trim());
  };
  const tools = (
    <>
      <Filter hint={me().admin ? "state:error host:host-0 web" : "state:error web"} />
      <AllProjects />
      <Menu text="Columns">
        {offered.slice(1).map(({ heading }) => (
          <label key={heading} class="check">
            <input type="checkbox" checked={!hidden.includes(heading)} onChange={() => toggle(heading)} /> {heading}
          </label>
        ))}
      </Menu>
      <CreateButton />
    </>
  );
  const beside = rows && (
    <span class="muted" role="status">
      {count(rows.length)}
      {unseen > 0 && `; ${count(unseen)} older ones need a narrower filter by name, address or state`}
    </span>
  );
  return (
    <Page title="Instances" beside={beside} tools={tools}>
      <Await data={rows} error={error}>
        {(shown) => {
          if (shown.length === 0 && filter) return <NoMatch />;
          if (shown.length === 0) {
            return (
              <Empty
                text={`No instances in ${me().project?.name} yet.`}
                command="kilonova instance run -flavor FLAVOR -image IMAGE hello"
              >
                <a href={href("instances", "new")}>Create one</a>
              </Empty>
            );
          }
          return (
            <Grid
              label="Instances"
              rows={shown}
              columns={offered.filter(({ heading }) => !hidden.includes(heading))}
              chosen={chosen}
              onChoose={setChosen}
              onOpen={({ id }) => go(href("instances", id))}
              sort={sort}
              onSort={(by) =>
                setParameter("sort", sortsByUsage(by) && !sort.endsWith(by.replace("-", "")) ? `-${by}` : by)
              }
            />
          );
        }}
      </Await>
      {rows && targets.length > 0 && (
        <section id="actions" class="tools chosen" aria-label="Chosen instances">
          <strong>{count(targets.length)} chosen</strong>
          <ActionButtons actions={[...common, migrate, remove]} targets={targets} />
          <Menu text="More">
            <ActionButtons actions={others.filter((action) => action !== migrate)} targets={targets} />
          </Menu>
          <CopyActions targets={targets} />
          {targets.length < rows.length && (
            <Button look="quiet" onClick={() => setChosen(new Set(rows.map(({ id }) => id)))}>
              Choose all {count(rows.length)}
            </Button>
          )}
        </section>
      )}
    </Page>
  );
}
