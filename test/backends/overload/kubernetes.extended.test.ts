import { connect } from "../../../src/backends/kubernetes/index.ts";
import { through } from "../kubernetes/clients.ts";
import { ApiServer, missingApiServer } from "../kubernetes/server.ts";
import { describeLockBackend } from "./lock-backend.ts";

describeLockBackend(
  "Kubernetes",
  async () => {
    const server = await ApiServer.start();
    return {
      port: server.port,
      // The default TTL does not cover the pause of 6 s if it begins just before a renewal.
      connect: (port) =>
        connect("kubernetes://default", { sessionTtlMs: 15_000, kubeconfig: server.kubeconfig(through({ port })) }),
      restart: () => server.restart(),
      stop: () => server.stop(),
    };
  },
  { locks: { bytesPerSecond: 35000, delayMs: 10 }, "contended lock": { delayMs: 30 } },
  { callers: 8, timeoutMs: 3000, maxConnections: 128, skip: missingApiServer() },
);
