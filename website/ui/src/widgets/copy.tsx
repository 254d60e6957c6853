import { useRef, useState } from "preact/hooks";
import { type Change, scriptsOf } from "../api/change";
import { Button } from "./button";

/** Text to take elsewhere. Plain HTTP has no clipboard, so there the button only selects it. */
export function Copyable({ text, label }: { text: string; label: string }) {
  const block = useRef<HTMLPreElement>(null);
  const [copied, setCopied] = useState<string>();
  const copy = async () => {
    getSelection()?.selectAllChildren(block.current as Node);
    await navigator.clipboard?.writeText(text).then(
      () => setCopied(text),
      () => {},
    );
  };
  return (
    <figure class="copyable" aria-label={label}>
      <pre ref={block}>{text}</pre>
      <Button onClick={copy}>{copied === text ? "Copied" : navigator.clipboard ? "Copy" : "Select"}</Button>
    </figure>
  );
}

/** A change as the commands of each program that can make it. */
export function CopyAs({ change }: { change: Change }) {
  const [wanted, setWanted] = useState(localStorage.getItem("program"));
  const scripts = scriptsOf(change);
  const program = wanted && wanted in scripts ? wanted : Object.keys(scripts)[0];
  if (!program) return null;
  const choose = (name: string) => {
    localStorage.setItem("program", name);
    setWanted(name);
  };
  return (
    <fieldset class="copy-as">
      <legend>Copy as</legend>
      {Object.keys(scripts).map((name) => (
        <button key={name} type="button" class="quiet" aria-pressed={name === program} onClick={() => choose(name)}>
          {name}
        </button>
      ))}
      <Copyable label="Command" text={scripts[program] ?? ""} />
    </fieldset>
  );
}
