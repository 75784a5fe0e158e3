import { connect } from "../../../src/backends/consul/index.ts";
import { missing } from "../../support/programs.ts";
import { CONSUL, ConsulServer } from "../consul/server.ts";
import { describeLockBackend } from "./lock-backend.ts";

describeLockBackend(
  "Consul",
  async () => {
    const server = await ConsulServer.start();
    return {
      port: server.port,
      connect: (port) => connect(`consul://127.0.0.1:${port}`),
      restart: () => server.restart(),
      stop: () => server.remove(),
    };
  },
  {
    locks: { bytesPerSecond: 25000, delayMs: 10 },
    "contended lock": { delayMs: 30 },
    counters: { bytesPerSecond: 15000, delayMs: 10 },
  },
  { callers: 8, maxConnections: 24, skip: missing(CONSUL) },
);
