/**
 * Draws the settings of optimizations whose production thresholds a short run would never reach. The settings have
 * their own PRNG stream, so they do not change the other random choices in a seed's plan.
 */
import { SeededRandom } from "../../../server/consensus/random.ts";
import { pick } from "./pick.ts";
import type { ClusterPlan } from "./plan.ts";

export type FastPaths = Pick<ClusterPlan, "directIo" | "watchPaceMsPerWatcher">;

const KIB = 1024;

export function withFastPaths(seed: number, drawn: Omit<ClusterPlan, keyof FastPaths>): ClusterPlan {
  const random = new SeededRandom(seed ^ 0x66617374);
  const watchPaceMsPerWatcher = random.bernoulli(0.3) ? pick(random, [20, 60, 200]) : null;
  let cluster: ClusterPlan = { ...drawn, watchPaceMsPerWatcher, directIo: null };
  if (random.bernoulli(0.35)) cluster = withSegmentReuse(cluster, random);
  if (random.bernoulli(drawn.members === 1 ? 0.8 : 0.6)) cluster = withDirectIo(cluster, random);
  if (random.bernoulli(0.4))
    cluster = { ...cluster, tuning: { ...cluster.tuning, minSilenceMs: 3.5 * drawn.heartbeatMs } };
  if (random.bernoulli(0.3)) {
    const commitDelay = { maxMs: pick(random, [2, 20]), minWriters: 2, share: pick(random, [0.6, 1]) };
    cluster = { ...cluster, tuning: { ...cluster.tuning, commitDelay } };
  }
  return cluster;
}

/**
 * Enables segment reuse, with small segments and frequent snapshots. A segment is reused only after several have been
 * filled and then released by a snapshot.
 */
function withSegmentReuse(cluster: ClusterPlan, random: SeededRandom): ClusterPlan {
  // A short `busyMs` lets retained segments expire while the log is still in use.
  const segmentReuse = { batchBytes: 0, busyMs: pick(random, [1_000, 30_000, 30_000]) };
  return {
    ...cluster,
    snapshotCount: Math.min(cluster.snapshotCount, 5 + random.below(60)),
    tuning: { ...cluster.tuning, segmentBytes: pick(random, [4, 4, 8]) * KIB, segmentReuse },
  };
}

function withDirectIo(cluster: ClusterPlan, random: SeededRandom): ClusterPlan {
  const directIo = {
    bufferBytes: pick(random, [8, 32, 32]) * KIB,
    alignmentBytes: random.bernoulli(0.1) ? 8 * KIB : 4 * KIB,
    shortWriteChance: pick(random, [0, 0.1, 0.5]),
  };
  // Most single members are embedded, on a fast local disk.
  const syncMs = random.bernoulli(0.8) && cluster.members === 1 ? 0.5 : cluster.syncMs;
  return { ...cluster, directIo, syncMs };
}
