/** Serves the dashboard on its own port, for the CLI. */
import { createServer } from "node:http";
import { type AddressInfo, isIPv6 } from "node:net";
import type { Address } from "../../environment.ts";
import { bind } from "../../shared/node/bind.ts";
import { AccessToken } from "./access-token.ts";
import { type DashboardOptions, dashboardWith } from "./handler.ts";

export interface DashboardServer {
  readonly url: string;
  readonly isLoopback: boolean;
  close(): Promise<void>;
}

/** @param token what a visitor needs instead of a login; the URL includes it */
export async function serveDashboard(
  listen: Address,
  options: DashboardOptions,
  token?: string,
): Promise<DashboardServer> {
  const dashboard = dashboardWith(options, token === undefined ? undefined : new AccessToken(token));
  const server = createServer({ requestTimeout: 60_000 }, dashboard);
  await bind(server, listen);
  const { address, port } = server.address() as AddressInfo;
  const host = listen.host === "0.0.0.0" ? "127.0.0.1" : ({ "0.0.0.0": "127.0.0.1", "::": "::1" }[address] ?? address);
  return {
    url: `http://${isIPv6(host) ? `[${host}]` : host}:${port}/${token === undefined ? "" : `?token=${encodeURIComponent(token)}`}`,
    isLoopback: address === "::1" || address.startsWith("127."),
    async close() {
      server.close();
      server.closeAllConnections();
      await dashboard.close();
    },
  };
}
