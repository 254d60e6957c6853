// Every view is a URL below /ui, also its filters.
import { computed, signal } from "@preact/signals";

const root = "/ui";

/** Other paths of pages, which bookmarks may have. */
const aliases = { capacity: "hosts", "access/flavors": "flavors" };

/** Returns the tab's address, after replacing an alias in it. */
function address(): URL {
  const here = new URL(location.href);
  for (const [alias, name] of Object.entries(aliases)) {
    here.pathname = here.pathname.replace(new RegExp(`^${root}/${alias}(?=/|$)`), `${root}/${name}`);
  }
  if (here.href !== location.href) history.replaceState(null, "", here);
  return here;
}

const url = signal(address());

function decode(part: string): string {
  try {
    return decodeURIComponent(part);
  } catch {
    return part; // names nothing
  }
}

/** The parts of the path after /ui: ["instances", ID, "console"]. */
export const segments = computed(() => url.value.pathname.slice(root.length).split("/").filter(Boolean).map(decode));

export const href = (...parts: string[]) => `${root}/${parts.map(encodeURIComponent).join("/")}`;

export function go(to: string, replace = false) {
  history[replace ? "replaceState" : "pushState"](null, "", to);
  url.value = address();
}

export const parameter = (name: string) => url.value.searchParams.get(name) ?? "";

export function setParameter(name: string, value: string) {
  const next = new URL(location.href);
  if (value) next.searchParams.set(name, value);
  else next.searchParams.delete(name);
  go(next.href, true);
}

addEventListener("popstate", () => {
  url.value = address();
});

addEventListener("click", (event) => {
  const link = (event.target as Element).closest("a");
  const plain = !(event.ctrlKey || event.metaKey || event.shiftKey || event.altKey || event.defaultPrevented);
  if (!link || !plain || link.target || link.download || link.hash || !link.href.startsWith(location.origin + href()))
    return;
  event.preventDefault();
  go(link.href);
});
