// Ctrl K: finds anything by name, id, address or host, and goes there.
// biome-ignore-all lint/a11y/useFocusableInteractive: the field has the focus, and names the active option
// biome-ignore-all lint/a11y/useKeyWithClickEvents: the field takes the keys
import { useId, useMemo, useRef, useState } from "preact/hooks";
import { list, query } from "../api/http";
import { images, networks } from "../api/openstack";
import { me, type Named } from "../api/session";
import type { InstanceRow } from "../api/types";
import { hosts, readRows } from "../live/rows";
import { inProject } from "../pages/operations/recent";
import { go, href } from "../router";
import { closeDialog, show } from "../widgets/dialog";
import { Failure } from "../widgets/page";
import { routes } from "./routes";

interface Hit {
  kind: string;
  name: string;
  detail?: string;
  id?: string;
  project?: string;
  to: string;
}

/** Everything but instances, which the server searches. */
async function readOthers(): Promise<Hit[]> {
  const sources: [string, string, Promise<Named[]>][] = [
    ["image", "images", images()],
    ["network", "networks", networks()],
    ["volume", "volumes", list<Named>("/v1/volumes", "volumes")],
    ["job", "jobs", list<Named>("/v1/jobs", "jobs")],
  ];
  const found = sources.map(async ([kind, page, items]) =>
    (await items.catch(() => [])).map(({ id, name }) => ({
      kind,
      id,
      name,
      to: href(page) + query({ q: name || id }),
    })),
  );
  return (await Promise.all(found)).flat();
}

function commands(): Hit[] {
  const pages = routes().map(({ name, title }) => ({ kind: "page", name: title, to: href(name) }));
  return [{ kind: "action", name: "Create an instance", to: href("instances", "new") }, ...pages];
}

const most = 8;

async function search(typed: string, others: Promise<Hit[]>): Promise<Hit[]> {
  const text = typed.trim().toLowerCase();
  if (!text) return commands();
  const { rows } = await readRows<InstanceRow>("instances", { text, limit: 50 });
  const machines = ((me().admin && hosts.all) || []).map(({ id, name }) => ({
    kind: "host",
    id,
    name,
    to: href("hosts", id),
  }));
  const hits: Hit[] = [
    ...[...commands(), ...machines, ...(await others)]
      .filter((hit: Hit) => hit.name?.toLowerCase().includes(text) || hit.id?.startsWith(text))
      .slice(0, 50),
    ...rows.map(({ id, name, addresses, host, project_id: project }) => {
      const detail = [...addresses, host].join(" ");
      return { kind: "instance", id, name, detail, project, to: href("instances", id) };
    }),
  ];
  const rank = ({ name, kind, detail }: Hit) =>
    name?.toLowerCase() === text ? 0 : kind === "instance" && detail?.split(" ").includes(text) ? 1 : 2;
  return hits.sort((a, b) => rank(a) - rank(b)).slice(0, most);
}

function Palette() {
  const id = useId();
  const others = useMemo(readOthers, []);
  const [{ hits, error }, setResult] = useState<{ hits: Hit[]; error?: unknown }>({ hits: commands() });
  const [active, setActive] = useState(0);
  /** The hits for the newest text, so that a quick Enter waits for them. */
  const newest = useRef(Promise.resolve(hits));
  const type = async (text: string) => {
    const answer = search(text, others);
    newest.current = answer.catch(() => []);
    const mine = newest.current;
    const result = await answer.then(
      (found) => ({ hits: found }),
      (failure: unknown) => ({ hits: [], error: failure }),
    );
    if (newest.current === mine) setResult(result);
  };
  const open = (hit?: Hit) => {
    if (!hit) return;
    closeDialog();
    go(hit.to);
  };
  const press = (event: KeyboardEvent) => {
    const step = { ArrowDown: 1, ArrowUp: hits.length - 1 }[event.key];
    if (step === undefined && event.key !== "Enter") return;
    event.preventDefault();
    if (step === undefined) void newest.current.then((found) => open(found[active]));
    else if (hits.length > 0) setActive((active + step) % hits.length);
  };
  return (
    <>
      <input
        role="combobox"
        aria-label="Search"
        aria-expanded={hits.length > 0}
        aria-controls={id}
        aria-activedescendant={hits[active] && id + active}
        placeholder="Name, id, address, host or page"
        autocomplete="off"
        spellcheck={false}
        onKeyDown={press}
        onInput={({ currentTarget }) => {
          setActive(0);
          void type(currentTarget.value);
        }}
      />
      <div id={id} role="listbox" aria-label="Results" hidden={hits.length === 0}>
        {hits.map((hit, i) => (
          <div key={hit.to + hit.id} id={id + i} role="option" aria-selected={i === active} onClick={() => open(hit)}>
            <span>{hit.name || hit.id}</span>
            <small>{hit.detail}</small>
            <small>
              {hit.kind} {inProject(hit.project)}
            </small>
          </div>
        ))}
      </div>
      <Failure error={error} />
      {hits.length === 0 && !error && <p class="muted">Nothing found.</p>}
    </>
  );
}

export const openPalette = () => show("Search", <Palette />, "palette");
