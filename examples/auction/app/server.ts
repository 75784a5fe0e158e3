// One server. Its arguments are its name, its port, and the URLs of the two stores.
import { createServer, type Server } from "node:http";
import { connect, nodeListener } from "quorate";
import { refuseOtherSites } from "../../bank/app/other-sites.ts";
import { startAuction } from "./auction.ts";

const [name = "", port, eastUrl = "", westUrl = ""] = process.argv.slice(2);
const options = { connectTimeoutMs: 60_000, sessionTtlMs: 5_000, transactions: { sweepMs: 5_000 } };
const [east, west] = await Promise.all([connect(eastUrl, options), connect(westUrl, options)]);
const api = startAuction(east, west, name);
const listener = nodeListener(async (request) => refuseOtherSites(request) ?? api(request));
export const server: Server = createServer(listener).listen(Number(port), "127.0.0.1");
process.once("SIGTERM", () => {
  server.close().closeAllConnections(); // Bidders repeat their requests, and viewers reconnect.
  void east.close().then(() => west.close().then(() => process.exit()));
});
