import { signal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import { type Change, perform } from "../api/change";
import { Button } from "./button";
import { CopyAs } from "./copy";
import { Values } from "./field";
import { Failure } from "./page";

interface DialogProps {
  title: string;
  /** Without it the dialog cannot be dismissed. */
  onClose?: () => void;
  look?: string;
  children: ComponentChildren;
}

/** A modal dialog, which is open while it is rendered. The browser returns the focus when it closes. */
export function Dialog({ title, onClose, look, children }: DialogProps) {
  const id = useId();
  const ref = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => {
    const dialog = ref.current;
    dialog?.showModal();
    return () => dialog?.close();
  }, []);
  const cancel = (event: Event) => {
    event.preventDefault();
    if (event.target === ref.current) onClose?.(); // a file's chooser sends the event too
  };
  return (
    <dialog ref={ref} class={look} aria-labelledby={id} onCancel={cancel}>
      <h2 id={id}>{title}</h2>
      {children}
    </dialog>
  );
}

const shown = signal<ComponentChildren>(null);
let serial = 0;

/** The place of the dialog that show or ask has opened. */
export const Dialogs = () => <>{shown.value}</>;

export function closeDialog() {
  shown.value = null;
}

addEventListener("popstate", closeDialog);

export function show(title: string, content: ComponentChildren, look?: string) {
  shown.value = (
    <Dialog key={serial++} title={title} onClose={closeDialog} look={look}>
      {content}
    </Dialog>
  );
}

/** Shows something that needs no answer. */
export const tell = (title: string, content: ComponentChildren) =>
  show(
    title,
    <>
      {content}
      <div class="buttons">
        <Button onClick={closeDialog}>Close</Button>
      </div>
    </>,
  );

export interface Question {
  title: string;
  /** The text of the button. */
  verb: string;
  danger?: boolean;
  /** Fields and text. A function gets the present values. */
  body?: ComponentChildren | ((values: Values) => ComponentChildren);
  /** Follows the body of a deletion: what uses the item, or what it owns. */
  dependents?: ComponentChildren;
  /** Must be typed to confirm; for many things at once, or a host. */
  confirm?: string;
  /** Says what is wrong with the values, in which case nothing is sent. */
  mistake?: (values: Values) => string | false | undefined;
  /** Is also called with incomplete values, for "Copy as". */
  change: (values: Values) => Change;
  /** Replaces perform. */
  run?: (change: Change, values: Values) => Promise<unknown[]>;
  /** Runs after the dialog has closed. */
  done?: (answers: unknown[]) => void;
}

/** Opens a form for a change. After an error it stays open, with what was typed. */
export const ask = (question: Question) => show(question.title, <Form {...question} />);

function Form({ verb, danger, body, dependents, confirm, mistake, change, run = perform, done }: Question) {
  const ref = useRef<HTMLFormElement>(null);
  const [values, setValues] = useState(new Values());
  const [state, setState] = useState<{ busy?: boolean; error?: unknown }>({});
  const read = () => new Values(ref.current ?? undefined);
  useLayoutEffect(() => setValues(new Values(ref.current ?? undefined)), []);
  const submit = async (event: Event) => {
    event.preventDefault();
    if (state.busy) return;
    setState({ busy: true });
    try {
      if (confirm && read().text("confirm") !== confirm) throw new Error(`Type ${confirm} to confirm.`);
      const wrong = mistake?.(read());
      if (wrong) throw new Error(wrong);
      const answers = await run(change(read()), read());
      if (ref.current) closeDialog(); // else the user has closed it, and may have opened another
      done?.(answers);
    } catch (error) {
      setState({ error });
    }
  };
  return (
    <form ref={ref} onSubmit={submit} onInput={() => setValues(read())}>
      {typeof body === "function" ? body(values) : body}
      {dependents}
      {confirm && (
        <label class="field">
          <span>
            Type <strong>{confirm}</strong> to confirm
          </span>
          <input name="confirm" autocomplete="off" required />
        </label>
      )}
      <Failure error={state.error} />
      <div class="buttons">
        <Button onClick={closeDialog}>Cancel</Button>
        <button type="submit" class={danger ? "danger" : "primary"} aria-disabled={state.busy}>
          {verb}
        </button>
      </div>
      <CopyAs change={change(values)} />
    </form>
  );
}

/** Asks before something is deleted. consequence says what goes with it. */
export const askDelete = (
  what: string,
  change: Change,
  consequence = "This cannot be undone.",
  dependents?: ComponentChildren,
) =>
  ask({
    title: `Delete ${what}?`,
    verb: "Delete",
    danger: true,
    body: <p>{consequence}</p>,
    dependents,
    change: () => change,
  });
