import type { DriverContender } from "../../client/drivers/driver.ts";
import type { RedisConnection, Script } from "./connection/connection.ts";

type Row = readonly [holds: 0 | 1, fence: string, permits: number, label: string];

/** Runs a script of `scripts/contenders.ts`. Returns the holders and then the waiters, each in order of arrival. */
export async function readContenders(
  connection: RedisConnection,
  script: Script,
  keys: readonly string[],
): Promise<DriverContender[]> {
  const rows = (await connection.run(script, keys, [])) as readonly Row[];
  return rows
    .map(([holds, fence, permits, label]) => ({ holds: holds === 1, fence: BigInt(fence), permits, label }))
    .sort((a, b) => Number(b.holds) - Number(a.holds) || Number(a.fence - b.fence));
}
