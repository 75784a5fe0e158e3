/**
 * Workload operations for locks, semaphores and elections. Each tries to acquire a resource and, if it succeeds, uses
 * and releases it. A background job observes elections.
 */
import type { Hold } from "../../../client/coordination/hold.ts";
import { namePrefix } from "../../../client/kv/names.ts";
import { hasCode } from "../../../errors.ts";
import type { BackgroundJob, ClientContext, Operation } from "./client-context.ts";
import type { Holding } from "./history.ts";
import { EXCLUSIVE, type HoldMode } from "./holdings.ts";

/** The maximum latency of a delayed write, in ms. */
const MAX_WRITE_DELAY_MS = 3_000;
const HAND_OVER_MS = 50;
const RANK_COUNT = 6;
const PERMITS = 3;
const GUARDED_ATTEMPTS = 3;

/** Guarded writes put `<number> <held key> <fencing token>` under `guarded/<resource>`. Later calls have higher numbers. */
export const GUARDED_PREFIX = "guarded/";

function mutexMode(name: string): HoldMode {
  const waitQueue = { blocking: namePrefix("lock", name), permits: null };
  return { ...EXCLUSIVE, resource: `mutex ${name}`, waitQueue };
}

export const useMutex: Operation = async (ctx) => {
  const name = ctx.name("m");
  const mutex = ctx.quorate.lock(name, { label: ctx.incarnation.name });
  const lock = ctx.random.bernoulli(0.15) ? await mutex.tryAcquire() : await mutex.acquire(ctx.callOptions());
  if (lock !== null) await holdAndRelease(ctx, [[lock, mutexMode(name)]]);
};

export const useMultiLock: Operation = async (ctx) => {
  const names = ctx.random.bernoulli(0.5) ? ["m1", "m0"] : ["m2", "m0"];
  const multi = ctx.quorate.multiLock(names);
  const hold = ctx.random.bernoulli(0.1) ? await multi.tryAcquire() : await multi.acquire(ctx.callOptions());
  if (hold === null) return;
  await holdAndRelease(
    ctx,
    [...hold.locks].map(([name, lock]) => [lock, mutexMode(name)]),
  );
};

export const useReadWriteLock: Operation = async (ctx) => {
  const name = ctx.name("r");
  const shares = ctx.random.bernoulli(0.6);
  const lock = ctx.quorate.readWriteLock(name);
  const side = shares ? lock.read : lock.write;
  const hold = ctx.random.bernoulli(0.1) ? await side.tryAcquire() : await side.acquire(ctx.callOptions());
  if (hold === null) return;
  const blocking = namePrefix("rw", name) + (shares ? "write/" : "");
  const resource = `read-write lock ${name}`;
  await holdAndRelease(ctx, [
    [hold, { resource, waitQueue: { blocking, permits: null }, weight: 1, limit: 1, shares, ordered: false }],
  ]);
};

export const useSemaphore: Operation = async (ctx) => {
  const name = ctx.name("s");
  const weight = 1 + ctx.random.below(PERMITS);
  const semaphore = ctx.quorate.semaphore(name, { permits: PERMITS, label: ctx.incarnation.name });
  const permit = ctx.random.bernoulli(0.15)
    ? await semaphore.tryAcquire({ permits: weight })
    : await semaphore.acquire({ permits: weight, ...ctx.callOptions() });
  if (permit === null) return;
  const waitQueue = { blocking: `${namePrefix("semaphore", name)}line/`, permits: PERMITS };
  const resource = `semaphore ${name}`;
  await holdAndRelease(ctx, [[permit, { resource, waitQueue, weight, limit: PERMITS, shares: false, ordered: false }]]);
};

export const useElection: Operation = async (ctx) => {
  const name = ctx.name("e");
  const leadership = await ctx.quorate.election(name).campaign(ctx.incarnation.name, ctx.callOptions());
  const waitQueue = { blocking: namePrefix("election", name), permits: null };
  const proclaims = ctx.random.bernoulli(0.3);
  await holdAndRelease(ctx, [[leadership, { ...EXCLUSIVE, resource: `election ${name}`, waitQueue }]], async () => {
    if (proclaims) await leadership.proclaim(`${ctx.incarnation.name} again`, ctx.callOptions());
  });
};

export const observeElection: BackgroundJob = async (ctx) => {
  const { recorder, incarnation } = ctx;
  const election = ctx.name("e");
  for await (const leader of ctx.quorate.election(election).observe({ signal: ctx.stopping })) {
    recorder.leaders.push({ election, observer: incarnation.name, fence: Number(leader?.fence ?? 0n) });
  }
};

export const useRankedElection: Operation = async (ctx) => {
  const name = ctx.name("highest");
  const number = ctx.random.below(RANK_COUNT);
  const election = ctx.quorate.rankedElection(name, { handOverMs: HAND_OVER_MS });
  const leadership = await election.campaign({ number, value: ctx.incarnation.name }, ctx.callOptions());
  await holdAndRelease(ctx, [[leadership, { ...EXCLUSIVE, resource: `ranked election ${name}`, waitQueue: null }]]);
};

/**
 * Records the grants, performs up to three rounds of writes while holding the resources, and releases them.
 *
 * @param first runs once before the writes
 */
async function holdAndRelease(
  ctx: ClientContext,
  holds: readonly (readonly [Hold, HoldMode])[],
  first: () => Promise<void> = async () => undefined,
): Promise<void> {
  const { recorder, incarnation, random } = ctx;
  const holdings = holds.map(([hold, mode]) => [hold, recorder.granted(incarnation, hold, mode)] as const);
  try {
    await first();
    for (let steps = random.below(4); steps > 0; steps--) {
      await ctx.sleep(ctx.shared.plan.holdMs);
      for (const [hold, holding] of holdings) await write(ctx, hold, holding);
    }
  } finally {
    await Promise.all(holds.map(([hold]) => release(ctx, hold)));
  }
}

/**
 * Writes to the fenced resource if the hold is still held and its fencing tokens are ordered, as an exclusive lock's
 * are. Independently, makes a guarded write to the store with probability 0.3.
 */
async function write(ctx: ClientContext, hold: Hold, holding: Holding): Promise<void> {
  const { recorder, random } = ctx;
  if (holding.ordered && hold.held) {
    if (random.bernoulli(0.7)) recorder.wrote(holding, true);
    // A delayed write is already in flight, so it arrives even if the lock is lost.
    else ctx.shared.later(random.between(1, MAX_WRITE_DELAY_MS), () => recorder.wrote(holding, false));
  }
  if (random.bernoulli(0.3)) await writeGuarded(ctx, hold, `${GUARDED_PREFIX}${holding.resource}`);
}

/** After an unknown outcome, writes a newer value, as an owner does who keeps its state in memory. */
async function writeGuarded(ctx: ClientContext, lock: Hold, key: string): Promise<void> {
  const { quorate, shared } = ctx;
  for (let attempt = 1; ; attempt++) {
    const number = shared.nextNumber("guarded write");
    const [value, call] = [`${number} ${lock.key} ${lock.fence}`, ctx.callOptions()];
    try {
      if (number % 2 === 0) await quorate.kv.put(key, value, { ...call, lock });
      else await quorate.guard(lock).put(key, value, call);
      return;
    } catch (error) {
      if (!hasCode(error, "OUTCOME_UNKNOWN") || attempt === GUARDED_ATTEMPTS) throw error;
    }
  }
}

async function release(ctx: ClientContext, hold: Hold): Promise<void> {
  const { random, shared } = ctx;
  await (random.bernoulli(0.2) && !shared.faultsEnded ? hold.release({ timeoutMs: 5 }) : hold[Symbol.asyncDispose]());
}
