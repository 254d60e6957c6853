import { useId } from "preact/hooks";
import { parameter, setParameter } from "../router";

/** Chooses a parameter of the URL. options has the texts by their values; "" is the default. */
export function Choice({ label, name, options }: { label: string; name: string; options: [string, string][] }) {
  const id = useId();
  const value = parameter(name);
  const all = options.some(([known]) => known === value) ? options : [...options, [value, value]];
  return (
    <span class="choice">
      <label for={id}>{label}</label>
      <select id={id} value={value} onChange={({ currentTarget }) => setParameter(name, currentTarget.value)}>
        {all.map(([option, text]) => (
          <option key={option} value={option}>
            {text}
          </option>
        ))}
      </select>
    </span>
  );
}
