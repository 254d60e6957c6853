// What is around every page.
import { useEffect, useErrorBoundary, useLayoutEffect, useRef, useState } from "preact/hooks";
import { expired } from "../api/http";
import { changeProject, changeRegion, logOut, me, regions } from "../api/session";
import { clock } from "../format";
import { connect, lostSince } from "../live/connection";
import { href, segments } from "../router";
import { Button, Menu } from "../widgets/button";
import { Dialog, Dialogs } from "../widgets/dialog";
import { Empty, Failure, Page } from "../widgets/page";
import { State } from "../widgets/state";
import { pressKey, showKeys } from "./keys";
import { Login } from "./login";
import { notes } from "./notes";
import { openPalette } from "./palette";
import { type Route, routes } from "./routes";
import { Tasks } from "./tasks";

const themes = { "System colours": "", Light: "light", Dark: "dark" };

export function applyTheme(theme = localStorage.getItem("theme") ?? "") {
  localStorage.setItem("theme", theme);
  document.documentElement.style.colorScheme = theme;
}

function Header() {
  const { user, project, projects, region, version, services } = me();
  const busy = notes.value.some(({ needsSession }) => needsSession) && "Wait for the upload, or cancel it.";
  return (
    <header>
      <a class="brand" href={href()}>
        <img src="/ui/icon.svg" alt="" /> <span>Kilonova</span>
      </a>
      {regions.value.length > 1 ? (
        <Menu text={region}>
          <small>Regions</small>
          {regions.value.map((name) => (
            <Button key={name} off={busy} onClick={() => changeRegion(name)}>
              {name}
            </Button>
          ))}
        </Menu>
      ) : (
        <span class="region">{region} · project</span>
      )}
      <Menu text={project?.name ?? "No project"}>
        <small>Projects</small>
        {projects.map(({ id, name }) => (
          <Button key={id} off={busy} onClick={() => changeProject(id)}>
            {name}
          </Button>
        ))}
      </Menu>
      <button type="button" class="search" onClick={openPalette}>
        Search <kbd>Ctrl K</kbd>
      </button>
      <span class="connection" role="status">
        {lostSince.value === 0 ? <State is="live" tone="good" /> : project && <State is="connecting" tone="warn" />}
      </span>
      <Menu text={user.name}>
        {Object.entries(themes).map(([name, theme]) => (
          <Button key={name} onClick={() => applyTheme(theme)}>
            {name}
          </Button>
        ))}
        <hr />
        {services.identity && (
          <Button off={busy} onClick={async () => (await import("./password")).askPassword()}>
            Change password…
          </Button>
        )}
        <Button onClick={showKeys}>Keyboard</Button>
        <a href="/ui/licenses.txt" target="_blank" rel="noopener">
          Licenses
        </a>
        <Button off={busy} onClick={logOut}>
          Log out
        </Button>
        <small>Kilonova {version}</small>
      </Menu>
    </header>
  );
}

function Content({ route, path }: { route: Route; path: string[] }) {
  const [, redraw] = useState<unknown>();
  const [failure, setFailure] = useState<unknown>();
  const [crash] = useErrorBoundary();
  useEffect(() => {
    route.load?.().then(
      (module) => {
        route.page = module.default;
        redraw({});
      },
      () => setFailure("This page cannot be loaded. Reload it: the server may have been upgraded."),
    );
  }, [route]);
  if (route.page && !crash) return <route.page path={path} />;
  return (
    <Page title={route.title}>
      <Failure error={crash ?? failure} />
    </Page>
  );
}

export function Shell() {
  const [name = "", ...path] = segments.value;
  const route = routes().find((r) => r.name === name);
  const main = useRef<HTMLElement>(null);
  useLayoutEffect(() => {
    if (me().project) connect(me()); // a stream is a project's
    addEventListener("keydown", pressKey);
  }, []);
  // After a change of the page, the keyboard goes on in the new one.
  useLayoutEffect(() => {
    if (!main.current?.contains(document.activeElement)) main.current?.focus();
  }, [name, path[0]]);
  const since = lostSince.value;
  return (
    <div class="shell">
      <Header />
      <nav class="pages" aria-label="Pages">
        {routes().map((r) => (
          <a
            key={r.name}
            href={href(r.name)}
            class={r.operator ? "operator" : undefined}
            aria-current={r === route ? "page" : undefined}
          >
            {r.title}
          </a>
        ))}
      </nav>
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard scrolls it */}
      <main ref={main} tabIndex={0} class={since ? "old" : undefined}>
        {!!since && !expired.value && (
          <p class="notice warn" role="alert">
            No connection to the server since {clock(since)}, or its cluster has no leader. What you see may be old; the
            page catches up by itself.
          </p>
        )}
        {route ? (
          <Content key={name} route={route} path={path} />
        ) : (
          <Page title="Not found">
            <Empty text="There is no such page, or it is for administrators." />
          </Page>
        )}
      </main>
      <Tasks />
      <Dialogs />
      {expired.value && (
        <Dialog title="Your session has ended" look="narrow">
          <Login />
        </Dialog>
      )}
    </div>
  );
}
