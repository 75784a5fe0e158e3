/** An empty store in processes of its own: one member, or a PostgreSQL database. */
import { ClusterUnderTest } from "../../test/support/cluster.ts";
import { cpuMs } from "../cpu-time.ts";
import type { Database } from "../postgres/database.ts";

export interface StoreUnderTest extends AsyncDisposable {
  readonly name: string;
  readonly address: string;
  serverCpuMs(): number;
  /** Does the maintenance that would otherwise follow many writes in the background. */
  vacuum(): Promise<void>;
}

export async function startMember(): Promise<StoreUnderTest> {
  const cluster = await ClusterUnderTest.start({ size: 1, target: "quorate" });
  return {
    name: "one member",
    address: cluster.member(0).endpoint,
    serverCpuMs: () => cpuMs(cluster.members),
    vacuum: () => Promise.resolve(),
    [Symbol.asyncDispose]: () => cluster.stop(),
  };
}

export function onDatabase(database: Database): StoreUnderTest {
  return {
    name: "PostgreSQL",
    address: database.url,
    serverCpuMs: () => database.serverCpuMs(),
    async vacuum() {
      await database.sql("VACUUM ANALYZE");
      await database.sql("CHECKPOINT");
    },
    [Symbol.asyncDispose]: () => database[Symbol.asyncDispose](),
  };
}
