import { connect } from "../../../src/backends/redis/index.ts";
import { missing } from "../../support/programs.ts";
import { DURABLE, REDIS, RedisServer } from "../redis/server.ts";
import { describeLockBackend } from "./lock-backend.ts";

describeLockBackend(
  "Redis",
  async () => {
    const server = await RedisServer.start({ config: DURABLE });
    return {
      port: server.port,
      connect: (port) => connect(`redis://127.0.0.1:${port}`),
      restart: () => server.restart(),
      stop: () => server.stop(),
    };
  },
  {
    locks: { bytesPerSecond: 15000, delayMs: 10 },
    // Without work under the lock, the rate of handovers rises with the load.
    "contended lock that is held for 20 ms": { bytesPerSecond: 8000, delayMs: 25 },
    counters: { bytesPerSecond: 6000, delayMs: 10 },
  },
  { maxConnections: 4, skip: missing(REDIS) },
);
