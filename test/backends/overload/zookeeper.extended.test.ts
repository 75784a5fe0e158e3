import { connect } from "../../../src/backends/zookeeper/index.ts";
import { missing } from "../../support/programs.ts";
import { ZOOKEEPER, ZooKeeperServer } from "../zookeeper/server.ts";
import { describeLockBackend } from "./lock-backend.ts";

describeLockBackend(
  "ZooKeeper",
  async () => {
    const server = await ZooKeeperServer.standalone();
    return {
      port: server.port,
      connect: (port) => connect(`zookeeper://127.0.0.1:${port}`),
      restart: () => server.kill().then(() => server.start()),
      stop: () => server.remove(),
    };
  },
  {
    locks: { bytesPerSecond: 25000, delayMs: 10 },
    "contended lock": { delayMs: 25 },
    counters: { bytesPerSecond: 20000, delayMs: 10 },
  },
  { maxConnections: 2, skip: missing(ZOOKEEPER) },
);
