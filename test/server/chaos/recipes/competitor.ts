/**
 * A client that uses all recipes concurrently in a loop, and reports to the fenced resource. It runs as a separate process,
 * which the test kills, pauses and partitions.
 *
 *     node competitor.ts '{"name":"c1","endpoints":["127.0.0.1:2379"],"referee":4000,"seed":7,"ttlMs":3000}'
 *
 * When asked to stop, it finishes its current operations and closes its client. The process must then exit by itself.
 */
import { setTimeout as delay } from "node:timers/promises";
import { connect } from "../../../../src/api/connect.ts";
import type { Quorate } from "../../../../src/api/quorate.ts";
import type { Hold } from "../../../../src/client/coordination/hold.ts";
import { QuorateError } from "../../../../src/errors.ts";
import { seeded } from "../../../support/seeded.ts";
import { targetOf, timesApplied } from "./adds.ts";
import { type CounterKind, type Domain, type Grant, type IncrementOutcome, LIMITS, type Workload } from "./messages.ts";
import { ResourceClient } from "./resource-client.ts";

export interface CompetitorSettings {
  readonly name: string;
  readonly endpoints: readonly string[];
  /** The fenced resource's port on 127.0.0.1. */
  readonly referee: number;
  readonly seed: number;
  readonly ttlMs: number;
}

/** The error codes that are expected during faults. Any other error is reported as a violation. */
const EXPECTED = new Set(
  "TIMEOUT ABORTED UNAVAILABLE NO_LEADER OUTCOME_UNKNOWN SESSION_LOST RELEASED FENCED".split(" "),
);
/** One call in three gets a random timeout of up to this length. */
const MAX_TIMEOUT_MS = 4_000;
const MAX_DELAY_MS = 80;

const { name, endpoints, referee, seed, ttlMs } = JSON.parse(process.argv[2] ?? "{}") as CompetitorSettings;
const random = seeded(seed);
let stopping = false;
let grants = 0;

const resourceClient = await ResourceClient.open(
  referee,
  () => {
    stopping = true;
  },
  // The test process is gone, so nothing else would stop this process.
  () => process.exit(1),
);
resourceClient.notify({ type: "hello", name });

await using q = await connectWithRetry();
const plainCounter = memoize((counter) => q.counter(counter));
const busyCounter = memoize((counter) => q.counter(counter));
await Promise.all([
  repeatUntilStopped("lock", useLock),
  repeatUntilStopped("read", () => useReadWriteLock("read")),
  repeatUntilStopped("write", () => useReadWriteLock("write")),
  repeatUntilStopped("permits", usePermits),
  repeatUntilStopped("office", useElection),
  repeatUntilStopped("plain", () => addOnce("plain", plainCounter)),
  repeatUntilStopped("high-rate", addMany),
]);
resourceClient.close();

async function connectWithRetry(): Promise<Quorate> {
  for (;;) {
    try {
      return await connect(endpoints, { sessionTtlMs: ttlMs });
    } catch (error) {
      if (stopping || !isExpected(error)) throw error;
    }
  }
}

function isExpected(error: unknown): boolean {
  return error instanceof QuorateError && EXPECTED.has(error.code);
}

async function repeatUntilStopped(recipe: Workload, use: () => Promise<void>): Promise<void> {
  while (!stopping) {
    await randomDelay();
    try {
      await use();
      resourceClient.notify({ type: "used", use: recipe });
    } catch (error) {
      if (isExpected(error)) continue;
      resourceClient.notify({
        type: "broken",
        message: `${recipe}: ${error instanceof Error ? error.stack : String(error)}`,
      });
    }
  }
}

function randomDelay(): Promise<void> {
  return delay(random.below(MAX_DELAY_MS));
}

function randomTimeout(): { readonly timeoutMs?: number } {
  return random.below(3) > 0 ? {} : { timeoutMs: 1 + random.below(MAX_TIMEOUT_MS) };
}

function grantOf(domain: Domain, hold: Hold, weight: number): Grant {
  return { domain, grant: `${name}#${++grants}`, fence: Number(hold.fence), weight };
}

/**
 * Reports the hold to the fenced resource if it is still held. The clock is read before the check, so the hold was
 * valid at the reported time even if the process is paused between the two.
 */
function reportIfHeld(grant: Grant, hold: Hold): void {
  const at = Number(process.hrtime.bigint());
  if (hold.held) resourceClient.notify({ type: "held", at, ...grant });
}

/**
 * Keeps the hold for one to four steps, and then releases it. Each step waits for a random time and calls `act`. The
 * hold is reported to the fenced resource before and after each call.
 */
async function holdAndRelease(grant: Grant, hold: Hold, act: (step: number) => Promise<void>): Promise<void> {
  try {
    reportIfHeld(grant, hold);
    for (let step = random.below(4); step >= 0; step--) {
      await randomDelay();
      reportIfHeld(grant, hold);
      await act(step);
      reportIfHeld(grant, hold);
    }
  } finally {
    await hold[Symbol.asyncDispose]();
  }
}

/**
 * Writes to the resource twice without checking the hold, as real applications do. If the process is paused between the
 * writes, the second one carries a stale fencing token and the resource must reject it.
 */
async function writeTwice(grant: Grant): Promise<void> {
  await resourceClient.request({ type: "write", ...grant });
  await resourceClient.request({ type: "write", ...grant });
}

async function useLock(): Promise<void> {
  const mutex = q.lock("one", { label: name });
  const lock = random.below(8) === 0 ? await mutex.tryAcquire(randomTimeout()) : await mutex.acquire(randomTimeout());
  if (lock === null) return;
  const grant = grantOf("lock", lock, LIMITS.lock);
  await holdAndRelease(grant, lock, async (step) => {
    await writeTwice(grant);
    if (step % 2 === 0) await writeGuarded(lock, grant.fence);
  });
}

async function writeGuarded(lock: Hold, fence: number): Promise<void> {
  try {
    const revision = await q.guard(lock).put("guarded", `${fence}`, randomTimeout());
    resourceClient.notify({ type: "guarded", fence, revision });
  } catch (error) {
    if (error instanceof QuorateError && error.code === "FENCED") resourceClient.notify({ type: "fenced" });
    throw error;
  }
}

async function useReadWriteLock(side: "read" | "write"): Promise<void> {
  const lock = await q.readWriteLock("book", { label: name })[side].acquire(randomTimeout());
  const grant = grantOf("book", lock, side === "write" ? LIMITS.book : 1);
  await holdAndRelease(grant, lock, async () => {
    if (side === "write") await writeTwice(grant);
  });
}

async function usePermits(): Promise<void> {
  const permits = 1 + random.below(LIMITS.permits);
  const semaphore = q.semaphore("permits", { permits: LIMITS.permits, label: name });
  const permit = await semaphore.acquire({ permits, ...randomTimeout() });
  await holdAndRelease(grantOf("permits", permit, permits), permit, async () => undefined);
}

async function useElection(): Promise<void> {
  const leadership = await q.election("office").campaign(name, randomTimeout());
  const grant = grantOf("office", leadership, LIMITS.office);
  await holdAndRelease(grant, leadership, async (step) => {
    await writeTwice(grant);
    await leadership.proclaim(`${name} ${step}`, randomTimeout());
  });
}

interface Adder {
  add(delta: bigint, options: { readonly timeoutMs?: number }): Promise<bigint>;
}

/** Caches one counter object per name, because the object batches adds and remembers the counter's value. */
function memoize(make: (counter: string) => Adder): (counter: string) => Adder {
  const cache = new Map<string, Adder>();
  return (counter) => {
    const adder = cache.get(counter) ?? make(counter);
    cache.set(counter, adder);
    return adder;
  };
}

async function addOnce(kind: CounterKind, counterOf: (name: string) => Adder): Promise<void> {
  const number = Number(await resourceClient.request({ type: "add", kind }));
  const target = targetOf(kind, number);
  let outcome: IncrementOutcome = "made";
  try {
    const sum = await counterOf(target.counter).add(target.delta, randomTimeout());
    if (timesApplied(sum, target) !== 1) {
      const message = `add ${number} to ${target.counter} returned ${sum}, which includes it ${timesApplied(sum, target)} times`;
      resourceClient.notify({ type: "broken", message });
    }
  } catch (error) {
    outcome = error instanceof QuorateError && error.code === "OUTCOME_UNKNOWN" ? "unknown" : "not made";
    throw error;
  } finally {
    resourceClient.notify({ type: "added", kind, number, outcome });
  }
}

/** Sends several adds concurrently. Adds to the same counter are batched. */
async function addMany(): Promise<void> {
  const adds = Array.from({ length: 1 + random.below(6) }, () => addOnce("high-rate", busyCounter));
  for (const result of await Promise.allSettled(adds)) if (result.status === "rejected") throw result.reason;
}
