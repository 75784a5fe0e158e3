// Runs jobs in parallel. Most cluster tests wait for a lease, an election or a restart, so there is one more slot than
// there are cores, and more are added while CPU time is spare. CPU-bound jobs use at most one slot per core.
// Exclusive jobs would starve the others, so each runs alone.
import { spareMeter } from "./cpu.mjs";

const MAX_SLOTS_PER_CORE = 5;
const CHECK_MS = 2_000;
/** A job is added if at least this share of the CPU time was spare since the previous check. */
const SPARE_SHARE = 0.25;

/**
 * Calls `runJob` for each job, in the given order within each kind, and resolves when all calls have ended.
 * @template {{ cpuBound: boolean, exclusive?: boolean }} Job
 * @param {readonly Job[]} jobs
 * @param {{ cores: number, signal: AbortSignal, spareShare?: () => number }} options after an abort, no job starts
 * @param {(job: Job) => Promise<void>} runJob
 */
export async function runInParallel(jobs, options, runJob) {
  const batch = [];
  for (const job of jobs) {
    if (job.exclusive) await runInSlots(batch.splice(0), options, runJob);
    batch.push(job);
    if (job.exclusive) await runInSlots(batch.splice(0), options, runJob);
  }
  await runInSlots(batch, options, runJob);
}

function runInSlots(jobs, { cores, signal, spareShare = spareMeter() }, runJob) {
  const cpu = { queue: jobs.filter((job) => job.cpuBound), running: 0 };
  const io = { queue: jobs.filter((job) => !job.cpuBound), running: 0 };
  return new Promise((resolve, reject) => {
    const timer = setInterval(() => spareShare() >= SPARE_SHARE && startNext(MAX_SLOTS_PER_CORE * cores), CHECK_MS);
    fillSlots();

    function fillSlots() {
      while (startNext(cores + 1));
      if (cpu.running + io.running > 0) return;
      clearInterval(timer);
      resolve();
    }

    function startNext(slots) {
      const kind = signal.aborted ? undefined : nextKind(slots);
      if (kind === undefined) return false;
      kind.running++;
      runJob(kind.queue.shift())
        .catch(reject)
        .finally(() => {
          kind.running--;
          fillSlots();
        });
      return true;
    }

    /** CPU-bound jobs always get all cores but one. They get the last core too when no other job can start. */
    function nextKind(slots) {
      const canStartCpu = (limit) => cpu.queue.length > 0 && cpu.running < limit;
      if (canStartCpu(Math.max(1, cores - 1))) return cpu;
      if (cpu.running + io.running >= slots) return undefined;
      if (io.queue.length > 0) return io;
      return canStartCpu(cores) ? cpu : undefined;
    }
  });
}
