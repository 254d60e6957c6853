// biome-ignore-all lint/a11y/useSemanticElements: a select cannot be drawn as a map
// biome-ignore-all lint/a11y/useFocusableInteractive: the map has the focus, and names its active cell
// biome-ignore-all lint/a11y/useKeyWithClickEvents: the map handles the keys
// A cell for each host, filled by a share.
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import type { HostRow } from "../../api/types";
import { counted } from "../../format";
import { State } from "../../widgets/state";
import { percent, stateOf } from "./claims";

/** From 0 to 1; null if it is not measured. */
export type Share = (host: HostRow) => number | null;

export interface Group {
  name: string;
  summary: string;
  hosts: HostRow[];
}

interface Props {
  share: Share;
  chosen?: string;
  onChoose: (id: string) => void;
}

/** More hosts are drawn as a few paths, without their names. */
const maxCells = 500;
/** The distances of cells in pixels, with names and without. */
const [wide, dense] = [124, 13];
const full = 0.9;

function describe(host: HostRow, share: Share) {
  const value = share(host);
  return `${host.name}, ${stateOf(host).is}, ${value === null ? "not measured" : percent(value)}`;
}

function Cells({ hosts, columns, share, chosen, onChoose }: Props & { hosts: HostRow[]; columns: number }) {
  return (
    <div class="cells" style={{ "--columns": columns }}>
      {hosts.map((host) => {
        const [state, value] = [stateOf(host), share(host)];
        return (
          <div
            key={host.id}
            id={host.id === chosen ? "chosen-host" : undefined}
            role="option"
            class={state.is !== "up" ? state.tone : (value ?? 0) >= full ? "warn" : undefined}
            style={{ "--share": `${100 * Math.min(1, value ?? 0)}%` }}
            title={host.name}
            aria-selected={host.id === chosen}
            onClick={() => onChoose(host.id)}
          >
            <strong>{host.name}</strong>
            {state.is === "up" && <span class="unseen">up</span>}
            {state.is === "up" ? <small>{value === null ? "unknown" : percent(value)}</small> : <State {...state} />}
          </div>
        );
      })}
    </div>
  );
}

/** Hosts that are up are squares in five shades. The others have shapes of their own. */
function markOf(host: HostRow, share: Share): [look: string, path: string] {
  const { is, tone } = stateOf(host);
  const value = share(host);
  if (is === "up" && value === null) return ["off", "m4 4h3v3h-3z"];
  if (is === "up") return [`level-${Math.min(4, Math.floor(5 * (value ?? 0)))}`, "h11v11h-11z"];
  if (tone === "warn") return [tone, "m5.5 0l5.5 11h-11z"];
  return [`${tone} outline`, tone === "bad" ? "m1 1l9 9m0-9l-9 9" : "m1 1h9v9h-9z"];
}

function Dots({ hosts, columns, share, chosen, onChoose }: Props & { hosts: HostRow[]; columns: number }) {
  const placeOf = (i: number) => ({ left: (i % columns) * dense, top: Math.floor(i / columns) * dense });
  const paths: Record<string, string> = {};
  hosts.forEach((host, i) => {
    const [[look, path], { left, top }] = [markOf(host, share), placeOf(i)];
    paths[look] = `${paths[look] ?? ""}M${left} ${top}${path}`;
  });
  const hostAt = ({ offsetX, offsetY }: MouseEvent) =>
    hosts[Math.floor(offsetY / dense) * columns + Math.floor(offsetX / dense)];
  const choose = (event: MouseEvent) => {
    const host = hostAt(event);
    if (host) onChoose(host.id);
  };
  const name = (event: MouseEvent) => {
    const host = hostAt(event);
    (event.currentTarget as HTMLElement).title = host ? describe(host, share) : "";
  };
  const at = hosts.findIndex(({ id }) => id === chosen);
  const host = hosts[at];
  return (
    <div class="dots">
      <div aria-hidden="true" onClick={choose} onMouseMove={name}>
        <svg aria-hidden="true" width={columns * dense} height={Math.ceil(hosts.length / columns) * dense}>
          {Object.entries(paths).map(([look, path]) => (
            <path key={look} class={look} d={path} />
          ))}
        </svg>
      </div>
      {host && (
        <div
          id="chosen-host"
          role="option"
          aria-selected="true"
          aria-label={describe(host, share)}
          aria-posinset={at + 1}
          aria-setsize={hosts.length}
          style={{ left: `${placeOf(at).left}px`, top: `${placeOf(at).top}px` }}
        />
      )}
    </div>
  );
}

const Legend = () => (
  <p class="legend muted">
    <span>
      0 % <span class="shades" /> 100 %
    </span>{" "}
    <span>· not measured</span> <span class="bad">✕ down</span> <span class="warn">▲ suspect or blocked</span>{" "}
    <span class="busy">□ draining</span> <span>□ disabled</span>
  </p>
);

export function HostMap({ groups, ...props }: Props & { groups: Group[] }) {
  const { chosen, onChoose } = props;
  const ref = useRef<HTMLDivElement>(null);
  const [width, setWidth] = useState(0);
  useLayoutEffect(() => {
    const observer = new ResizeObserver(([entry]) => setWidth(entry?.contentRect.width ?? 0));
    observer.observe(ref.current as HTMLElement);
    return () => observer.disconnect();
  }, []);
  useLayoutEffect(() => ref.current?.querySelector("#chosen-host")?.scrollIntoView({ block: "nearest" }), [chosen]);

  const all = groups.flatMap(({ hosts }) => hosts);
  const many = all.length > maxCells;
  const columns = Math.max(1, Math.floor(width / (many ? dense : wide)));
  const at = all.findIndex(({ id }) => id === chosen);
  const vertical = (step: 1 | -1) => {
    const rows = groups.flatMap(({ hosts }) =>
      Array.from({ length: Math.ceil(hosts.length / columns) }, (_, i) => hosts.slice(i * columns, (i + 1) * columns)),
    );
    const row = rows.findIndex((hosts) => hosts.some(({ id }) => id === chosen));
    const next = rows[row + step];
    return next?.[rows[row]?.findIndex(({ id }) => id === chosen) ?? 0] ?? next?.at(-1);
  };
  const press = (event: KeyboardEvent) => {
    const move = {
      ArrowRight: () => all[at + 1],
      ArrowLeft: () => all[at - 1],
      ArrowDown: () => vertical(1),
      ArrowUp: () => vertical(-1),
      Home: () => all[0],
      End: () => all.at(-1),
    }[event.key];
    if (!move || event.altKey || event.metaKey) return;
    event.preventDefault();
    const host = move();
    if (host) onChoose(host.id);
  };
  const Hosts = many ? Dots : Cells;
  const map = (
    <div
      ref={ref}
      class="card map"
      role="listbox"
      tabIndex={0}
      aria-label="Hosts"
      aria-activedescendant={at >= 0 && width > 0 ? "chosen-host" : undefined}
      onKeyDown={press}
    >
      {groups.map(({ name, summary, hosts }) => (
        <div key={name} role="group" aria-label={name}>
          <p aria-hidden="true">
            <strong>{name}</strong> <span class="muted">{[counted(hosts.length, "host"), summary].join(" · ")}</span>
          </p>
          {width > 0 && <Hosts {...props} hosts={hosts} columns={columns} />}
        </div>
      ))}
    </div>
  );
  return (
    <>
      {map}
      {many && <Legend />}
    </>
  );
}
