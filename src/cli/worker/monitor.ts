/** Serves the metrics and health checks of `quorate worker`. */
import { createServer } from "node:http";
import type { Quorate } from "../../api/quorate.ts";
import type { Address } from "../../environment.ts";
import { createMonitor, type MonitorOptions } from "../../integrations/monitoring/monitor.ts";
import { bind } from "../../shared/node/bind.ts";
import { oneLine, usageError } from "../failure.ts";

export async function serveMonitor(
  q: Quorate,
  address: Address,
  options: MonitorOptions,
): Promise<Disposable & { readonly url: string }> {
  const server = createServer(createMonitor(q, options));
  const { host, port } = await bind(server, address).catch((error: unknown) => {
    throw usageError(`cannot serve metrics (${oneLine(error)}): choose another --metrics-host or --metrics-port`);
  });
  return {
    url: `http://${host.includes(":") ? `[${host}]` : host}:${port}`,
    [Symbol.dispose]: () => server.close().closeAllConnections(),
  };
}
