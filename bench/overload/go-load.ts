/** Runs the load generator in tools/etcd/load. */
import type { ClusterUnderTest } from "../../test/support/cluster.ts";
import { output } from "../../test/support/programs.ts";
import { OVERLOAD_GENERATOR } from "../go-programs.ts";

const TIMEOUT = { timeoutMs: 900_000 };

export type LoadFlags = Readonly<Record<string, string | number>>;

export interface LoadResult {
  readonly operations: number;
  readonly failed: number;
  readonly elapsedMs: number;
}

export async function goLoad(cluster: ClusterUnderTest, flags: LoadFlags): Promise<LoadResult> {
  const all = { endpoints: cluster.endpoints.join(), ...flags };
  const args = Object.entries(all).map(([name, value]) => `-${name}=${value}`);
  return JSON.parse(await output(OVERLOAD_GENERATOR.path, args, TIMEOUT)) as LoadResult;
}
