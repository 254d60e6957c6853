// A file of its own, so that operators can replace it, as its licence demands.
import { SpiceMainConn, sendCtrlAltDel } from "./spice-html5.js";
import { connected, element, reportClose, start } from "./page.js";

start((uri) => {
  // sendCtrlAltDel reads the connection from this global variable.
  window.sc = new SpiceMainConn({ uri, screen_id: "screen", password: "", onsuccess: () => connected() });
  window.sc.log_info = () => {}; // it would log the URL, which has the token
  reportClose(window.sc.ws);
  element("ctrl-alt-del").onclick = () => sendCtrlAltDel();
});
