import { SpiceMainConn, sendCtrlAltDel } from "@spice-project/spice-html5";
import { connected, element, reportClose, start } from "./page.js";

start((uri) => {
  // sendCtrlAltDel reads the connection from this global variable.
  window.sc = new SpiceMainConn({ uri, screen_id: "screen", password: "", onsuccess: () => connected() });
  window.sc.log_info = () => {}; // it would log the URL, which has the token
  reportClose(window.sc.ws);
  element("ctrl-alt-del").onclick = () => sendCtrlAltDel();
});
