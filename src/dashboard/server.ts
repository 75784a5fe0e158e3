/** Serves the dashboard on its own port, for the CLI. */
import { createServer } from "node:http";
import { type AddressInfo, isIPv6 } from "node:net";
import type { Address } from "../environment.ts";
import { bind } from "../shared/node/bind.ts";
import { createDashboard, type DashboardOptions } from "./handler.ts";

export interface DashboardServer {
  readonly url: string;
  readonly isLoopback: boolean;
  close(): Promise<void>;
}

export async function serveDashboard(listen: Address, options: DashboardOptions): Promise<DashboardServer> {
  const dashboard = createDashboard(options);
  const server = createServer({ requestTimeout: 60_000 }, dashboard);
  await bind(server, listen);
  const { address, port } = server.address() as AddressInfo;
  const host = listen.host === "0.0.0.0" ? "127.0.0.1" : ({ "0.0.0.0": "127.0.0.1", "::": "::1" }[address] ?? address);
  return {
    url: `http://${isIPv6(host) ? `[${host}]` : host}:${port}/`,
    isLoopback: address === "::1" || address.startsWith("127."),
    async close() {
      server.close();
      server.closeAllConnections();
      await dashboard.close();
    },
  };
}
