import { useRef } from "preact/hooks";
import { Input, TextArea } from "./field";

const maxBytes = 2 ** 20;

/** A field for text that is typed, pasted or read from a file. The file itself is never sent. */
export function TextOrFile(props: { label: string; name: string; rows: number; hint?: string; defaultValue?: string }) {
  const frame = useRef<HTMLDivElement>(null);
  const choose = async ({ currentTarget: input }: { currentTarget: HTMLInputElement }) => {
    const file = input.files?.[0];
    const area = frame.current?.querySelector("textarea");
    input.setCustomValidity(file && file.size > maxBytes ? "This file has more than 1 MiB." : "");
    if (!file || !area || !input.reportValidity()) return;
    area.value = await file.text();
    input.value = ""; // so that it can be chosen again after a change
    area.dispatchEvent(new Event("input", { bubbles: true }));
  };
  const typed = () => frame.current?.querySelector("input")?.setCustomValidity("");
  return (
    <div ref={frame} class="text-or-file">
      <div onInput={typed}>
        <TextArea {...props} required />
      </div>
      <Input label="Or choose a file" name="" type="file" onChange={choose} />
    </div>
  );
}
