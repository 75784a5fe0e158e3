/** Starts the dashboard's server for `quorate ui` and `quorate dev`. */
import type { DashboardOptions } from "../../dashboard/server/index.ts";
import type { DashboardServer } from "../../dashboard/server/server.ts";
import { isError } from "../../errors.ts";
import { oneLine, usageError } from "../failure.ts";

export const DASHBOARD_PORT = 8237;

/** Listens on the first usable port in `ports`. Port 0 selects any free port. */
export async function listen(
  host: string,
  ports: readonly number[],
  options: DashboardOptions,
  token?: string,
): Promise<DashboardServer> {
  const { serveDashboard } = await import("../../dashboard/server/server.ts");
  let failure: unknown;
  for (const port of ports) {
    try {
      return await serveDashboard({ host, port }, options, token);
    } catch (error) {
      if (!(isError(error) && "syscall" in error)) throw error;
      failure ??= error;
    }
  }
  throw usageError(`the dashboard cannot listen (${oneLine(failure)}): choose another host or port`);
}
