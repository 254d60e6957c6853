// The fields of forms. The browser keeps what was typed; a form reads it by the fields' names.
import type { ComponentChildren, InputHTMLAttributes } from "preact";
import { useId, useRef, useState } from "preact/hooks";

interface Labelled {
  label: string;
  name: string;
  hint?: ComponentChildren;
}

type Control = { id: string; name: string; "aria-describedby"?: string };

function Frame({ label, name, hint, children }: Labelled & { children: (control: Control) => ComponentChildren }) {
  const id = useId();
  return (
    <div class="field">
      <label for={id}>{label}</label>
      {children({ id, name, "aria-describedby": hint ? `${id}-hint` : undefined })}
      {hint && <small id={`${id}-hint`}>{hint}</small>}
    </div>
  );
}

export const Input = ({ label, name, hint, ...rest }: Labelled & InputHTMLAttributes<HTMLInputElement>) => (
  <Frame {...{ label, name, hint }}>
    {(control) => <input autocomplete="off" spellcheck={false} {...control} {...rest} />}
  </Frame>
);

export const TextArea = (props: Labelled & { rows?: number; required?: boolean; defaultValue?: string }) => (
  <Frame {...props}>
    {(control) => (
      <textarea
        {...control}
        spellcheck={false}
        rows={props.rows ?? 4}
        required={props.required}
        defaultValue={props.defaultValue}
      />
    )}
  </Frame>
);

export type Option = string | { id: string; name: string };

/** none is the text of an empty choice. Without it one is required. */
export function Select(props: Labelled & { options: Option[]; none?: string; initial?: string }) {
  // A list that is read again must not change the choice, even if that is gone.
  const [initial] = useState(props.initial);
  const select = useRef<HTMLSelectElement>(null);
  const options = props.options.map((option) => (typeof option === "string" ? { id: option, name: option } : option));
  const chosen = select.current?.selectedOptions[0];
  if (chosen?.value && !options.some(({ id }) => id === chosen.value)) {
    options.push({ id: chosen.value, name: chosen.text.replace(/( \(gone\))?$/, " (gone)") });
  }
  return (
    <Frame {...props}>
      {(control) => (
        <select {...control} ref={select} required={!props.none}>
          {props.none && <option value="">{props.none}</option>}
          {options.map(({ id, name }) => (
            <option
              key={id}
              value={id}
              ref={(option) => void (option && id === initial && option.setAttribute("selected", ""))}
            >
              {name || id}
            </option>
          ))}
        </select>
      )}
    </Frame>
  );
}

export const Check = ({ label, name, initial, required }: Labelled & { initial?: boolean; required?: boolean }) => (
  <label class="check">
    <input type="checkbox" name={name} defaultChecked={initial} required={required} /> {label}
  </label>
);

/** The values of a form. */
export class Values {
  private readonly data: FormData;

  constructor(form?: HTMLFormElement) {
    this.data = new FormData(form);
  }

  text(name: string): string {
    const value = this.data.get(name);
    return typeof value === "string" ? value : "";
  }

  number = (name: string) => Number(this.text(name));
  checked = (name: string) => this.data.has(name);

  files = (name: string) =>
    this.data.getAll(name).filter((value): value is File => value instanceof File && !!value.name);
}

/** Splits a list, by default at spaces and commas. */
export const wordsOf = (text: string, separator = /[\s,]+/) => text.trim().split(separator).filter(Boolean);

/** Without empty lines, and without spaces at the ends and around the first "=". */
export const linesOf = (text: string) =>
  text
    .split("\n")
    .map((line) => line.trim().replace(/\s*=\s*/, "="))
    .filter(Boolean);

/** Reads lines of the form NAME=VALUE. */
export const pairsOf = (text: string): Record<string, string> =>
  Object.fromEntries(linesOf(text).map((line) => [line.split("=", 1)[0], line.split("=").slice(1).join("=")]));
