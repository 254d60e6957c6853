import { render } from "preact";
import { ApiError } from "./api/http";
import { logIn, resume, session } from "./api/session";
import { go } from "./router";
import { LoginPage } from "./shell/login";
import { applyTheme, Shell } from "./shell/shell";

/** Uses the code in the link of `kilonova ui`, or else the cookie. It returns the error to show. */
async function start(): Promise<unknown> {
  const code = new URLSearchParams(location.hash.slice(1)).get("code");
  let failure: unknown;
  if (code) {
    go(location.pathname + location.search, true);
    failure = await logIn({ code }).catch((error: unknown) => error);
  }
  if (session.value) return;
  return resume().catch(
    (error: unknown) => failure ?? (error instanceof ApiError && error.status === 401 ? undefined : error),
  );
}

applyTheme();
const failure = await start();
const App = () => (session.value ? <Shell /> : <LoginPage failure={failure} />);
render(<App />, document.body);
