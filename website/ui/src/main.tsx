import { render } from "preact";
import { ApiError } from "./api/http";
import { logIn, resume, session } from "./api/session";
import { go } from "./router";
import { LoginPage, Waiting } from "./shell/login";
import { applyTheme, Shell } from "./shell/shell";

const retryPause = 2000;

/** Uses the cookie, if there is one, as soon as the cluster answers. */
async function awaitSession() {
  for (;;) {
    const error = await resume().catch((error: unknown) => error);
    if (!(error instanceof ApiError) || (error.status > 0 && error.status < 500)) return;
    render(<Waiting failure={error} />, document.body);
    await new Promise((resolve) => setTimeout(resolve, retryPause));
  }
}

const codeOfLink = () => new URLSearchParams(location.hash.slice(1)).get("code");

// A link that differs from the address only in its code loads no new page.
addEventListener("hashchange", () => codeOfLink() && location.reload());
applyTheme();
render(<Waiting />, document.body);
const code = codeOfLink();
if (code) go(location.pathname + location.search, true);
const failure = code ? await logIn({ code }).catch((error: unknown) => error) : undefined;
if (!session.value) await awaitSession();
const App = () => (session.value ? <Shell /> : <LoginPage failure={failure} />);
render(<App />, document.body);
