// The frame of a page, and its states without data.
import type { ComponentChildren } from "preact";
import { useEffect } from "preact/hooks";
import { ApiError } from "../api/http";
import type { Loaded } from "../live/load";

type Children = { children?: ComponentChildren };

export function Page(props: { title: string; beside?: ComponentChildren; tools?: ComponentChildren } & Children) {
  useEffect(() => {
    document.title = `${props.title} · Kilonova`;
  }, [props.title]);
  return (
    <>
      <div class="page-head">
        <h1>{props.title}</h1>
        {props.beside}
        <div class="tools">{props.tools}</div>
      </div>
      {props.children}
    </>
  );
}

export const Card = ({ title, tools, children }: { title: string; tools?: ComponentChildren } & Children) => (
  <section class="card" aria-label={title}>
    <div class="card-head">
      <h2>{title}</h2>
      <div class="tools">{tools}</div>
    </div>
    {children}
  </section>
);

/** Says that there is nothing yet, and how to get something: by a button, or by the command. */
export const Empty = ({ text, command, children }: { text: string; command?: string } & Children) => (
  <div class="empty">
    <p>{text}</p>
    {children}
    {command && <code>{command}</code>}
  </div>
);

export const messageOf = (error: unknown) => (error instanceof Error ? error.message : String(error));

export const Failure = ({ error }: { error: unknown }) =>
  error ? (
    <p class="notice bad" role="alert">
      {messageOf(error)} {error instanceof ApiError && error.requestId && <small>{error.requestId}</small>}
    </p>
  ) : null;

/** Shows the data of useLoad when it is there, and the error of the last read. */
export function Await<T>({ data, error, children }: Loaded<T> & { children: (data: T) => ComponentChildren }) {
  return (
    <>
      <Failure error={error} />
      {data !== undefined ? children(data) : !error && <p class="loading">Loading…</p>}
    </>
  );
}

/** Names with their values. Those without a value are left out. */
export const Facts = ({ of }: { of: Record<string, ComponentChildren> }) => (
  <dl class="facts">
    {Object.entries(of)
      .filter(([, value]) => value || value === 0)
      .map(([name, value]) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
  </dl>
);

/** Links to the views of a page, by their titles. */
export const Tabs = ({ links, current }: { links: Record<string, string>; current: string }) => (
  <nav class="tabs" aria-label="Views">
    {Object.entries(links).map(([title, to]) => (
      <a key={title} href={to} aria-current={title.toLowerCase() === current.toLowerCase() ? "page" : undefined}>
        {title}
      </a>
    ))}
  </nav>
);
