// The tags and the metadata of an instance. Only the differences are sent, so the changes of others stay.
import type { Change } from "../../api/change";
import type { ApiRequest } from "../../api/http";
import { compute } from "../../api/openstack";
import { post, put } from "../../api/rest";
import type { Instance } from "../../api/types";
import { ask } from "../../widgets/dialog";
import { linesOf, pairsOf, TextArea, type Values, wordsOf } from "../../widgets/field";

const pathOf = (id: string, part: string, name: string) =>
  `${compute}/servers/${id}/${part}/${encodeURIComponent(name)}`;

const removals = (id: string, part: string, names: string[]) =>
  names.map((name): ApiRequest => ({ method: "DELETE", path: pathOf(id, part, name) }));

/** Browsers resolve these in a path, so the request would reach the instance itself. */
const isDots = (name: string) => /^\.\.?$/.test(name);

/** Reports whether a text survives as one line of a field. The forms leave the others alone. */
const isPlain = (text: string) => text === text.trim() && !/[\r\n]/.test(text);

const hintOf = (form: string, hidden: boolean) =>
  `One ${form} on each line.${hidden ? " Those that a line cannot show stay as they are." : ""}`;

/** The new ones come first in requests, so that nothing is removed if they are refused. */
function update(id: string, requests: ApiRequest[], flag: string, added: string[], removed: string[]): Change {
  const flags = [...added.map((text) => `-${flag}=${text}`), ...removed.map((text) => `-remove-${flag}=${text}`)];
  return { requests, kilonova: flags.length > 0 ? [["instance", "update", flags, id]] : undefined };
}

export function editTags({ id, name, tags }: Instance) {
  const old = tags.filter((tag) => isPlain(tag) && !isDots(tag));
  const typed = (values: Values) => wordsOf(values.text("tags"), /\s*\n\s*/);
  ask({
    title: `Tags of ${name}`,
    verb: "Save",
    body: (
      <TextArea label="Tags" name="tags" defaultValue={old.join("\n")} hint={hintOf("tag", old.length < tags.length)} />
    ),
    mistake: (values) => {
      const bad = typed(values).find((tag) => isDots(tag) || !/^[^,/]{1,60}$/u.test(tag));
      return bad && `“${bad}” is no tag: one has up to 60 characters, no comma or slash, and not only dots.`;
    },
    change: (values) => {
      const wanted = typed(values).filter((tag) => !isDots(tag));
      const added = wanted.filter((tag) => !old.includes(tag));
      const removed = old.filter((tag) => !wanted.includes(tag));
      const requests = [...added.map((tag) => put(pathOf(id, "tags", tag))), ...removals(id, "tags", removed)];
      return update(id, requests, "tag", added, removed);
    },
  });
}

export function editMetadata({ id, name, metadata }: Instance) {
  const all = Object.entries(metadata);
  const old = all.filter(([key, value]) => isPlain(key) && !isDots(key) && isPlain(value));
  const lines = (pairs: string[][]) => pairs.map((pair) => pair.join("="));
  ask({
    title: `Metadata of ${name}`,
    verb: "Save",
    body: (
      <TextArea
        label="Metadata"
        name="metadata"
        defaultValue={lines(old).join("\n")}
        hint={hintOf("KEY=VALUE", old.length < all.length)}
      />
    ),
    mistake: (values) => {
      const typed = linesOf(values.text("metadata"));
      const bad = typed.find((line) => line.indexOf("=") < 1);
      if (bad) return `“${bad}” is not KEY=VALUE.`;
      return Object.keys(pairsOf(values.text("metadata"))).length < typed.length && "Two lines have the same key.";
    },
    change: (values) => {
      const wanted = pairsOf(values.text("metadata"));
      const changed = Object.entries(wanted).filter(([key, value]) => metadata[key] !== value);
      const removed = old.map(([key]) => key).filter((key) => !Object.hasOwn(wanted, key));
      const requests = removals(id, "metadata", removed);
      if (changed.length > 0) {
        requests.unshift(post(`${compute}/servers/${id}/metadata`, { metadata: Object.fromEntries(changed) }));
      }
      return update(id, requests, "meta", lines(changed), removed);
    },
  });
}
