// The messages in the bar at the bottom.
import { signal } from "@preact/signals";
import { ApiError } from "../api/http";
import { messageOf } from "../widgets/page";
import type { Tone } from "../widgets/state";

export interface Note {
  id: string;
  tone: Tone;
  text: string;
  link?: { text: string; href: string };
  /** Ends the part of the work that has not begun. */
  cancel?: () => void;
  /** The work fails if the session's token is revoked. */
  needsSession?: boolean;
}

export const notes = signal<Note[]>([]);

const briefly = 6000;
const maxNotes = 200;

export function dismiss(gone: Note) {
  notes.value = notes.value.filter((note) => note !== gone);
}

/** Adds a note, or replaces the one with its id. Failures and what is under way stay. */
export function post(note: Note) {
  const known = notes.value.some(({ id }) => id === note.id);
  notes.value = known
    ? notes.value.map((old) => (old.id === note.id ? note : old))
    : [note, ...notes.value.filter((old, i) => i < maxNotes || old.cancel)];
  if (note.tone !== "bad" && note.tone !== "busy") setTimeout(() => dismiss(note), briefly);
}

/** Posts an error or a sentence. */
export function report(what: unknown, tone: Tone = "bad") {
  const text = messageOf(what);
  post({ id: text, tone, text: what instanceof ApiError && what.requestId ? `${text} (${what.requestId})` : text });
}
