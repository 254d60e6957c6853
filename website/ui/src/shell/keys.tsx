// The keyboard's shortcuts.
import { go, href } from "../router";
import { tell } from "../widgets/dialog";
import { Facts } from "../widgets/page";
import { openPalette } from "./palette";
import { routes } from "./routes";

const singleKeys = () => localStorage.getItem("single-keys") !== "off";

export function showKeys() {
  const keys = {
    "Ctrl K": "Search",
    "/": "Filter the list",
    c: "Create an instance",
    "↑ ↓ Enter": "Move in a list, and open a row",
    x: "Choose a row",
    ".": "Go to the actions",
    "?": "This help",
    ...Object.fromEntries(routes().map(({ key, title }) => [`g ${key}`, title])),
  };
  tell(
    "Keyboard",
    <>
      <Facts of={keys} />
      <label class="check">
        <input
          type="checkbox"
          defaultChecked={singleKeys()}
          onChange={({ currentTarget }) => localStorage.setItem("single-keys", currentTarget.checked ? "on" : "off")}
        />{" "}
        Use shortcuts without Ctrl
      </label>
    </>,
  );
}

const focus = (selector: string) => document.querySelector<HTMLElement>(selector)?.focus();

const actions: Record<string, () => void> = {
  "/": () => focus("#filter"),
  ".": () => focus(document.getElementById("actions") ? "#actions button" : ".page-head .tools button"),
  "?": showKeys,
  c: () => go(href("instances", "new")),
};

let previous = "";

export function pressKey(event: KeyboardEvent) {
  const { key, ctrlKey, metaKey, altKey } = event;
  if (document.querySelector("dialog[open]") || key === "Shift") return;
  const typing = (event.target as Element).matches("input:not([type=checkbox], [type=radio]), textarea, select");
  const route = previous === "g" ? routes().find((r) => r.key === key) : undefined;
  const grid = document.querySelector<HTMLElement>("[role=grid]");
  let act: (() => void) | undefined;
  if ((ctrlKey || metaKey) && key === "k") act = openPalette;
  else if (key === "ArrowDown" && grid && (event.target as Element).matches("main, #filter")) act = () => grid.focus();
  else if (!(ctrlKey || metaKey || altKey || typing) && singleKeys()) {
    act = route ? () => go(href(route.name)) : actions[key];
  }
  previous = typing || route ? "" : key;
  if (act) event.preventDefault();
  act?.();
}
