/** One rung of the ladder on one cluster, and the proof that what was answered took effect. */
import type { ClusterUnderTest } from "../test/support/cluster.ts";
import { h2load, type LoadLevel, levelName, type Measurement } from "./h2load.ts";
import { BENCH_KEY, type Method, writePayload } from "./payloads.ts";

/**
 * Loads the cluster's leader for `seconds`.
 * @param folder where the request's bytes are put for the load generator.
 * @throws Error if requests failed, or puts were answered that are not there.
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
  // To h2load an answer with a gRPC error is a success. That puts took effect shows in the revision.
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

/** The run with the median rate; of an even number, the better of the middle two. */
export function medianRun(runs: readonly Measurement[]): Measurement {
  const sorted = runs.toSorted((a, b) => a.perSecond - b.perSecond);
  const run = sorted[sorted.length >> 1];
  if (run === undefined) throw new Error("nothing was measured");
  return run;
}
