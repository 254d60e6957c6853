import type { ComponentChildren } from "preact";
import { count, words } from "../format";

export type Tone = "good" | "busy" | "warn" | "bad" | "off";

const signs: Record<Tone, string> = { good: "●", busy: "◐", warn: "▲", bad: "✕", off: "○" };

const tones: [Tone, RegExp][] = [
  ["bad", /error|failed|killed|^down$|lost|unreachable/],
  ["good", /^(active|online|up|ok|alive|available|in-use|healthy|succeeded|successful|complete|enabled|done)$/],
  ["warn", /suspect|degraded|doubt|rescued|resized|incomplete|blocked|stays|problem/],
  ["busy", /ing$|queued|^build$/],
];

/** A state is a word and a sign, never a colour alone. Without a tone the word decides. */
export function State({ is, tone, children }: { is: string; tone?: Tone; children?: ComponentChildren }) {
  const shown = tone ?? tones.find(([, pattern]) => pattern.test(is.toLowerCase()))?.[0] ?? "off";
  return (
    <span class={`state ${shown}`}>
      <span aria-hidden="true">{signs[shown]}</span> {children ?? words(is)}
    </span>
  );
}

interface MeterProps {
  label: string;
  used: number;
  /** Below 0 is none. */
  limit: number;
  unit?: (n: number) => string;
  /** A full bar is the goal, and no warning. */
  progress?: boolean;
}

/** A bar of what is used. */
export function Meter({ label, used, limit, unit = count, progress }: MeterProps) {
  const share = limit > 0 ? Math.min(1, used / limit) : 0;
  return (
    <div class="meter">
      <span>{label}</span>
      <span class="muted">{limit < 0 ? `${unit(used)}, no limit` : `${unit(used)} of ${unit(limit)}`}</span>
      <div class={`bar ${share >= 0.9 && !progress ? "warn" : ""}`} hidden={limit < 0}>
        <div style={{ width: `${100 * share}%` }} />
      </div>
    </div>
  );
}
