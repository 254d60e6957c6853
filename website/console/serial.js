import { FitAddon } from "@xterm/addon-fit";
import { Terminal } from "@xterm/xterm";
import "@xterm/xterm/css/xterm.css";
import { connected, element, reportClose, start } from "./page.js";

start((url, readOnly) => {
  const terminal = new Terminal({ disableStdin: readOnly, scrollback: 10000, fontFamily: "monospace" });
  const fit = new FitAddon();
  terminal.loadAddon(fit);
  terminal.open(element("screen"));
  new ResizeObserver(() => fit.fit()).observe(element("screen"));

  const socket = new WebSocket(url, "binary");
  socket.binaryType = "arraybuffer";
  reportClose(socket);
  socket.onmessage = ({ data }) => terminal.write(new Uint8Array(data));
  socket.onopen = () => {
    const encoder = new TextEncoder();
    terminal.onData((text) => socket.send(encoder.encode(text)));
    terminal.onBinary((bytes) => socket.send(Uint8Array.from(bytes, (c) => c.charCodeAt(0))));
    connected("Press Enter for a prompt.");
    terminal.focus();
  };
});
