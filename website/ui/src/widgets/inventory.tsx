// What depends on something that is about to be deleted.
import { get, query } from "../api/http";
import { regions } from "../api/session";
import type { Inventory, ResourceGroup } from "../api/types";
import { count, counted } from "../format";
import { useLoad } from "../live/load";
import { Await } from "./page";

const maxNames = 5;

function lineOf(group: ResourceGroup): string {
  const names = group.resources.slice(0, maxNames).map(({ id, name }) => name || id);
  if (group.count > names.length) names.push(`and ${count(group.count - names.length)} more`);
  const region = regions.value.length > 1 ? ` in ${group.region}` : "";
  const fate = group.fate ? ` (${group.fate})` : "";
  return `${counted(group.count, group.kind.replaceAll("-", " "))}${region}${fate}: ${names.join(", ")}`;
}

/** Lists resources by their kind. It shows nothing for an inventory that is empty and complete. */
export function Resources({ heading, inventory }: { heading: string; inventory: Inventory }) {
  const lines = [
    ...inventory.groups.map(lineOf),
    ...(inventory.failures ?? []).map(({ region, reason }) => `Unknown resources in ${region}: ${reason}`),
    ...(inventory.external ?? []).map((service) => `Unknown resources in the external ${service}`),
  ];
  if (lines.length === 0) return null;
  return (
    <section class="notice warn" aria-label={heading}>
      <strong>{heading}</strong>
      <ul>
        {lines.map((line) => (
          <li key={line}>{line}</li>
        ))}
      </ul>
    </section>
  );
}

const Loading = ({ heading, path }: { heading: string; path: string }) => (
  <Await {...useLoad(() => get<Inventory>(path), [], [path])}>
    {(inventory) => <Resources heading={heading} inventory={inventory} />}
  </Await>
);

export const Uses = ({ kind, id }: { kind: string; id: string }) => (
  <Loading heading="Used by" path={`/v1/uses${query({ kind, id })}`} />
);

export const OfUser = ({ id }: { id: string }) => (
  <Loading heading="The user has" path={`/v1/users/${encodeURIComponent(id)}/resources`} />
);
