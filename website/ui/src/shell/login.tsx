import { useState } from "preact/hooks";
import { ApiError } from "../api/http";
import { logIn, session } from "../api/session";
import { Input } from "../widgets/field";
import { Failure } from "../widgets/page";

const lacksPasscode = (error: unknown) =>
  error instanceof ApiError &&
  (error.body as { error?: { kind: string } } | undefined)?.error?.kind === "passcode_required";

/** Keystone's one sentence for all wrong credentials. */
const isRefusal = (error: unknown) => error instanceof ApiError && error.message.includes("requires authentication");

/** The form of a login. After a session has ended it asks for the same user and project. */
export function Login({ failure }: { failure?: unknown }) {
  const [state, setState] = useState<{ busy?: boolean; error?: unknown }>({ error: failure });
  const submit = (event: SubmitEvent) => {
    event.preventDefault();
    const given = [...new FormData(event.target as HTMLFormElement)].filter(([, value]) => value);
    setState({ busy: true });
    logIn(Object.fromEntries(given) as Record<string, string>).catch((error: unknown) => setState({ error }));
  };
  const { user, project } = session.value ?? {};
  return (
    <form onSubmit={submit}>
      <Input label="User" name="user" autocomplete="username" defaultValue={user?.name} required autofocus={!user} />
      <Input
        label="Password"
        name="password"
        type="password"
        autocomplete="current-password"
        required
        autofocus={!!user}
      />
      <details open={lacksPasscode(state.error) || undefined}>
        <summary>Domain, project, passcode</summary>
        <Input label="Domain" name="domain" placeholder="Default" />
        <Input label="Project" name="project" defaultValue={project?.name} />
        <Input label="Passcode" name="passcode" inputMode="numeric" autocomplete="one-time-code" />
      </details>
      <Failure error={isRefusal(state.error) ? "The user, password, project or passcode is wrong." : state.error} />
      <button type="submit" class="primary" aria-disabled={state.busy}>
        Log in
      </button>
    </form>
  );
}

export const Waiting = ({ failure }: { failure?: unknown }) => (
  <main class="login">
    <p class="loading">Loading…</p>
    {!!failure && (
      <p class="notice warn" role="alert">
        The server is down, or its cluster has no leader. This page keeps trying.
      </p>
    )}
  </main>
);

export const LoginPage = ({ failure }: { failure?: unknown }) => (
  <main class="login">
    <div class="card">
      <h1 class="brand">
        <img src="/ui/icon.svg" alt="" /> Kilonova
      </h1>
      <Login failure={failure} />
    </div>
    <p class="muted">
      <code>kilonova ui</code> prints a link that logs you in.
    </p>
  </main>
);
