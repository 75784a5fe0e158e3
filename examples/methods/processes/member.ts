// A cluster member. The message "isolate" breaks all its connections to other members, until the message "heal".
import { subscribe } from "node:diagnostics_channel";
import type { Socket } from "node:net";
import { type MemberOptions, startMember } from "quorate";
import { ready } from "../support/demo.ts";

const options = JSON.parse(process.argv[2] ?? "") as MemberOptions;
const clientPort = Number(new URL(options.listenClientUrls[0] ?? "").port);
const peers = new Set<Socket>();
let isIsolated = false;

function track(socket: Socket): void {
  if (socket.localPort === clientPort) return;
  peers.add(socket.once("close", () => peers.delete(socket)));
  if (isIsolated) socket.destroy();
}
subscribe("net.server.socket", (event) => track((event as { socket: Socket }).socket));
subscribe("net.client.socket", (event) => {
  const { socket } = event as { socket: Socket };
  socket.once("connect", () => track(socket));
});
process.on("message", (message) => {
  isIsolated = message === "isolate";
  if (isIsolated) for (const socket of peers) socket.destroy();
  process.send?.("done");
});

const member = await startMember(options);
process.once("SIGTERM", () => void member.stop().then(() => process.exit()));
ready();
