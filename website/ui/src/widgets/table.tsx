import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { count } from "../format";
import { parameter, setParameter } from "../router";
import { Button } from "./button";
import { Empty } from "./page";

/** The field that "/" goes to. Its text is the parameter q of the URL. Typing clears the parameter resets. */
export const Filter = ({ hint = "Filter", resets }: { hint?: string; resets?: string }) => (
  <input
    id="filter"
    type="search"
    aria-label="Filter"
    placeholder={hint}
    autocomplete="off"
    spellcheck={false}
    value={parameter("q")}
    onInput={({ currentTarget }) => {
      if (resets) setParameter(resets, "");
      setParameter("q", currentTarget.value);
    }}
  />
);

export const NoMatch = () => (
  <Empty text={`Nothing matches “${parameter("q")}”.`}>
    <Button onClick={() => setParameter("q", "")}>Clear the filter</Button>
  </Empty>
);

interface TableProps<Row> {
  label: string;
  rows: Row[];
  /** By their headings. The first names the row, and one called Actions has buttons. */
  columns: Record<string, (row: Row) => ComponentChildren>;
  /** Shown if there are no rows. */
  empty: ComponentChildren;
  /** The texts in which the page's Filter searches. */
  search?: (row: Row) => (string | null | undefined)[];
  /** Tells rows apart; by default their id. */
  keyOf?: (row: Row) => string;
  /** The columns by which the user can sort, at first with the largest on top. */
  amounts?: Record<string, (row: Row) => number>;
}

const pageSize = 100;

/** A list for up to some thousand rows. On a narrow screen they become cards. */
export function Table<Row>({ label, rows, columns, empty, search, keyOf, amounts }: TableProps<Row>) {
  const [limit, setLimit] = useState(pageSize);
  const [sort, setSort] = useState({ by: "", rising: false });
  const wanted = search ? parameter("q").trim().toLowerCase() : "";
  const found = wanted
    ? rows.filter((row) => search?.(row).some((text) => text?.toLowerCase().includes(wanted)))
    : rows;
  if (rows.length === 0) return <>{empty}</>;
  if (found.length === 0) return <NoMatch />;
  const cells = Object.entries(columns);
  const amount = amounts?.[sort.by];
  const ordered = amount ? found.toSorted((a, b) => (amount(a) - amount(b)) * (sort.rising ? 1 : -1)) : found;
  const direction = sort.rising ? "ascending" : "descending";
  return (
    <>
      <table aria-label={label}>
        <thead>
          <tr>
            {cells.map(([heading]) => (
              <th key={heading} scope="col" aria-sort={sort.by === heading ? direction : undefined}>
                {amounts?.[heading] ? (
                  <button
                    type="button"
                    onClick={() => setSort({ by: heading, rising: sort.by === heading && !sort.rising })}
                  >
                    {heading}
                  </button>
                ) : (
                  <span class={heading === "Actions" ? "unseen" : undefined}>{heading}</span>
                )}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {ordered.slice(0, limit).map((row, i) => (
            <tr key={keyOf?.(row) ?? (row as { id?: string }).id ?? i}>
              {cells.map(([heading, cell]) => (
                <td key={heading} data-heading={heading}>
                  <div>{cell(row)}</div>
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
      {found.length > limit && (
        <p class="more">
          <Button onClick={() => setLimit(limit + 5 * pageSize)}>Show more of {count(found.length)}</Button>
        </p>
      )}
    </>
  );
}
