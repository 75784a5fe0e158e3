/** Measures one load level on one cluster, and verifies that acknowledged puts were applied. */
import type { ClusterUnderTest } from "../test/support/cluster.ts";
import { h2load, type LoadLevel, levelName, type Measurement } from "./h2load.ts";
import { BENCH_KEY, type Method, writePayload } from "./payloads.ts";

/**
 * Sends requests to the cluster's leader for `seconds`.
 * @param folder the directory in which the request payload is written for h2load
 * @throws Error if a request failed, or if fewer puts were applied than acknowledged.
 */
export async function measureLevel(
  cluster: ClusterUnderTest,
  method: Method,
  level: LoadLevel,
  { folder, seconds }: { readonly folder: string; readonly seconds: number },
): Promise<Measurement> {
  const leader = await cluster.leader();
  if (method !== "put") await leader.client.put(BENCH_KEY, "v".repeat(256));
  const before = Number((await leader.client.get(BENCH_KEY)).header?.revision);
  const measured = await h2load(leader.endpoint, level, writePayload(folder, method), seconds);
  const after = Number((await leader.client.get(BENCH_KEY)).header?.revision);
  // h2load counts a response with a gRPC error as a success, so use the revision to verify that the puts were applied.
  const applied = after - before;
  const description = `${cluster.target}${cluster.engine === null ? "" : ` (${cluster.engine})`}`;
  if (method === "put" && applied < measured.succeeded) {
    throw new Error(
      `${description} acknowledged ${measured.succeeded} puts at ${levelName(level)}, but applied only ${applied}`,
    );
  }
  if (measured.failed > 0) throw new Error(`${description}: ${measured.failed} requests failed at ${levelName(level)}`);
  return measured;
}

/** Returns the run with the median rate. For an even number of runs, returns the faster of the middle two. */
export function medianRun(runs: readonly Measurement[]): Measurement {
  const sorted = runs.toSorted((a, b) => a.perSecond - b.perSecond);
  const run = sorted[sorted.length >> 1];
  if (run === undefined) throw new Error("nothing was measured");
  return run;
}
