// What the pages of all consoles share: the token, the header, and the WebSocket's URL.
import "./page.css";

export const element = (id) => document.getElementById(id);

// In Nova's URLs of noVNC, the token is inside the parameter path. The rest of that parameter is
// ignored, so that a link cannot point the page at another WebSocket.
const query = new URLSearchParams(location.search);
const token = query.get("token") ?? new URLSearchParams(query.get("path")?.split("?")[1]).get("token") ?? "";
const search = "?" + new URLSearchParams({ token });

let readOnly = false;

function show(state, text) {
  document.body.dataset.state = state;
  element("status").textContent = element("status").title = text;
  element("reconnect").hidden = state !== "closed";
  for (const button of document.querySelectorAll(".input")) {
    button.disabled = readOnly || state !== "connected";
  }
}

export function connected(hint = "") {
  show("connected", readOnly ? "Connected, read-only." : `Connected. ${hint}`);
}

// reportClose shows why a WebSocket has closed.
export function reportClose(socket) {
  socket.addEventListener("close", ({ reason }) => {
    if (reason) {
      show("closed", `Disconnected: ${reason}.`);
    } else if (document.body.dataset.state === "connected") {
      show("closed", "The connection was lost.");
    } else {
      show("closed", "Cannot connect. The instance may be stopped, or have too many sessions.");
    }
  });
}

// start checks the token, and calls connect with the URL of the WebSocket and whether it is read-only.
export async function start(connect) {
  element("reconnect").onclick = () => location.reload();
  try {
    const response = await fetch("session" + search);
    if (!response.ok) {
      throw new Error(await response.text());
    }
    const session = await response.json();
    readOnly = session.read_only;
    element("instance").textContent = session.instance;
    document.title = `${session.instance} - Console`;
    connect(location.origin.replace(/^http/, "ws") + location.pathname + search, readOnly);
  } catch (error) {
    show("closed", error.message);
  }
}
