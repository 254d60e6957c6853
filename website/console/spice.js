// A file of its own, so that operators can replace it, as its licence demands.
import { SpiceMainConn, sendCtrlAltDel } from "./spice-html5.js";
import { connected, element, reportClose, start } from "./page.js";

// Each channel begins with a ticket that is encrypted with RSA. About one in 200 begins with a zero
// byte, which spice-html5 drops. QEMU would refuse that channel, even though it wants no password.
const ticketBytes = 128;
const channel = Object.getPrototypeOf(SpiceMainConn.prototype);
const sendTicket = channel.send_ticket;
channel.send_ticket = function (ticket) {
  const zeros = Array(ticketBytes - ticket.length).fill(0);
  sendTicket.call(this, [...zeros, ...ticket]);
};

start((uri) => {
  // sendCtrlAltDel reads the connection from this global variable.
  window.sc = new SpiceMainConn({ uri, screen_id: "screen", password: "", onsuccess: () => connected() });
  window.sc.log_info = () => {}; // it would log the URL, which has the token
  reportClose(window.sc.ws);
  element("ctrl-alt-del").onclick = () => sendCtrlAltDel();
});
