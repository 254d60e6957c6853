import RFB from "@novnc/novnc";
import { connected, element, reportClose, start } from "./page.js";

start((url, readOnly) => {
  const socket = new WebSocket(url, "binary");
  reportClose(socket);
  const rfb = new RFB(element("screen"), socket);
  rfb.viewOnly = readOnly;
  rfb.background = "#000";
  rfb.scaleViewport = element("fit").checked;
  rfb.addEventListener("connect", () => {
    connected();
    rfb.focus();
  });
  element("fit").onchange = () => {
    rfb.scaleViewport = element("fit").checked;
    rfb.focus();
  };
  element("ctrl-alt-del").onclick = () => {
    rfb.sendCtrlAltDel();
    rfb.focus();
  };
});
