import type { ComponentChildren } from "preact";
import { useId } from "preact/hooks";
import { forbidden } from "../api/session";
import { report } from "../shell/notes";

export interface ButtonProps {
  /** A failure appears in the bar at the bottom. */
  onClick: () => unknown;
  /** The policy rule that it needs, as in /v1/policy/allowed. */
  rule?: string;
  /** Why it is off for another reason, or "". */
  off?: string | false;
  look?: "primary" | "danger" | "quiet";
  /** Replaces the text for screen readers. */
  label?: string;
  children: ComponentChildren;
}

/** A button that is off stays reachable, and says why when it is pressed. */
export function Button({ onClick, rule, off, look, label, children }: ButtonProps) {
  const reason = forbidden(rule) || off || undefined;
  const press = async ({ currentTarget }: { currentTarget: HTMLElement }) => {
    currentTarget.closest<HTMLElement>("[popover]")?.hidePopover();
    try {
      await (reason ? report(reason, "warn") : onClick());
    } catch (error) {
      report(error);
    }
  };
  return (
    <button type="button" class={look} aria-label={label} aria-disabled={!!reason} title={reason} onClick={press}>
      {children}
    </button>
  );
}

/** A button that opens more buttons. label names it if text is only a sign. */
export function Menu({ text, label, children }: { text: string; label?: string; children: ComponentChildren }) {
  const id = useId();
  return (
    <>
      <button type="button" class={label ? "quiet" : "opens"} aria-label={label} popovertarget={id}>
        {text}
      </button>
      <div id={id} popover class="menu">
        {children}
      </div>
    </>
  );
}
