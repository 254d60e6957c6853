// biome-ignore-all lint/a11y/useSemanticElements: a table cannot place its rows absolutely
// biome-ignore-all lint/a11y/useFocusableInteractive: the grid has the focus, and names its active row
import type { ComponentChildren } from "preact";
import { useId, useLayoutEffect, useRef, useState } from "preact/hooks";

export interface Column<Row> {
  heading: string;
  /** A track of a CSS grid. */
  width: string;
  cell: (row: Row) => ComponentChildren;
}

interface GridProps<Row> {
  label: string;
  rows: Row[];
  columns: Column<Row>[];
  chosen: ReadonlySet<string>;
  onChoose: (ids: Set<string>) => void;
  onOpen: (row: Row) => void;
  /** The heading by which the rows are sorted, with "-" before it for descending. */
  sort: string;
  onSort: (sort: string) => void;
}

const spareRows = 6;

/** A list for 100,000 rows, of which only those in sight exist. All have the height --row. */
export function Grid<Row extends { id: string; name: string }>(props: GridProps<Row>) {
  const { label, rows, columns, chosen, onChoose, onOpen, sort, onSort } = props;
  const prefix = useId();
  const ref = useRef<HTMLDivElement>(null);
  const [view, setView] = useState({ top: 0, height: 800, row: 38 });
  // By id, because new rows push the others down.
  const [cursor, setCursor] = useState({ id: "", at: 0 });
  const found = rows[cursor.at]?.id === cursor.id || !cursor.id ? -1 : rows.findIndex(({ id }) => id === cursor.id);
  const active = found >= 0 ? found : Math.min(cursor.at, rows.length - 1);

  useLayoutEffect(() => {
    const grid = ref.current as HTMLElement;
    const measure = () => {
      const row = Number.parseFloat(getComputedStyle(grid).getPropertyValue("--row"));
      setView({ top: grid.scrollTop, height: grid.clientHeight, row });
    };
    const observer = new ResizeObserver(measure);
    observer.observe(grid);
    grid.addEventListener("scroll", measure, { passive: true });
    return () => observer.disconnect();
  }, []);

  const toggle = (id: string) => {
    const next = new Set(chosen);
    if (!next.delete(id)) next.add(id);
    onChoose(next);
  };
  const inSight = Math.floor(view.height / view.row) - 1;
  const moveTo = (wanted: number) => {
    const at = Math.max(0, Math.min(wanted, rows.length - 1));
    const grid = ref.current as HTMLElement;
    grid.scrollTop = Math.min(at * view.row, Math.max(grid.scrollTop, (at + 1 - inSight) * view.row));
    setCursor({ id: rows[at]?.id ?? "", at });
  };
  const press = (event: KeyboardEvent) => {
    const row = rows[active];
    if (!row || event.target !== ref.current || event.ctrlKey || event.metaKey || event.altKey) return;
    const act = {
      ArrowDown: () => moveTo(active + 1),
      ArrowUp: () => moveTo(active - 1),
      PageDown: () => moveTo(active + inSight),
      PageUp: () => moveTo(active - inSight),
      Home: () => moveTo(0),
      End: () => moveTo(rows.length),
      Enter: () => onOpen(row),
      x: () => toggle(row.id),
      " ": () => toggle(row.id),
    }[event.key];
    if (act) event.preventDefault();
    act?.();
  };

  const first = Math.max(0, Math.floor(view.top / view.row) - spareRows);
  const drawn = rows.slice(first, first + inSight + 2 * spareRows);
  const all = chosen.size > 0 && rows.every(({ id }) => chosen.has(id));
  return (
    <div
      ref={ref}
      class="grid"
      role="grid"
      tabIndex={0}
      aria-label={label}
      aria-rowcount={rows.length + 1}
      aria-multiselectable="true"
      aria-activedescendant={drawn[active - first] && prefix + active}
      style={{ "--columns": `2.5rem ${columns.map(({ width }) => width).join(" ")}` }}
      onKeyDown={press}
    >
      <div role="row" class="grid-head" aria-rowindex={1}>
        <div role="columnheader">
          <input
            type="checkbox"
            aria-label="Choose all"
            checked={all}
            onChange={() => onChoose(new Set(all ? [] : rows.map(({ id }) => id)))}
          />
        </div>
        {columns.map(({ heading }) => (
          <div
            key={heading}
            role="columnheader"
            aria-sort={sort === heading ? "ascending" : sort === `-${heading}` ? "descending" : undefined}
          >
            <button type="button" onClick={() => onSort(sort === heading ? `-${heading}` : heading)}>
              {heading}
            </button>
          </div>
        ))}
      </div>
      <div role="rowgroup" style={{ height: `${rows.length * view.row}px` }}>
        {drawn.map((row, i) => (
          <div
            key={row.id}
            id={prefix + (first + i)}
            role="row"
            class={first + i === active ? "active" : undefined}
            aria-rowindex={first + i + 2}
            aria-selected={chosen.has(row.id)}
            style={{ top: `${(first + i) * view.row}px` }}
          >
            <div role="gridcell">
              <input
                type="checkbox"
                tabIndex={-1}
                aria-label={`Choose ${row.name}`}
                checked={chosen.has(row.id)}
                onChange={() => toggle(row.id)}
              />
            </div>
            {columns.map(({ heading, cell }) => (
              <div key={heading} role="gridcell" data-heading={heading}>
                {cell(row)}
              </div>
            ))}
          </div>
        ))}
      </div>
    </div>
  );
}
