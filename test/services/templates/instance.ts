/**
 * A process that runs an instance of the service "web": `instance.ts <endpoint> <id>`. It responds to every request
 * with its ID. On SIGTERM it starts draining but keeps serving, and it then exits on SIGUSR2.
 */
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { connect } from "../../../src/api/connect.ts";
import { stayAlive } from "../../../src/shared/node/hold-process.ts";

const TTL_MS = 5_000;

const [endpoint = "", id = ""] = process.argv.slice(2);
const server = createServer((request, response) => {
  request.resume();
  request.once("end", () => response.end(id));
});
await new Promise<void>((resolve) => void server.listen(0, "127.0.0.1", resolve));
const { port } = server.address() as AddressInfo;
const q = await connect(endpoint, { sessionTtlMs: TTL_MS });
const registration = await q.services.register({ service: "web", id, address: "127.0.0.1", port });
console.log("registered");

const drainRequested = new Promise<void>((resolve) => void process.once("SIGTERM", () => resolve()));
const exitRequested = new Promise<void>((resolve) => void process.once("SIGUSR2", () => resolve()));
await stayAlive(drainRequested);
await registration.drain("stopping");
console.log("draining");
await exitRequested;
await new Promise((resolve) => void server.close(resolve));
await q.close();
console.log("ended");
