/** Steps and assertions that several conformance scenarios share. */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import type { CallOptions } from "../../../src/client/connection/store.ts";
import type { ElectedLeader, HeldLock } from "../../../src/client/coordination/interfaces.ts";
import type { Client } from "./fixture.ts";

/**
 * The timeout for calls that must succeed. It is shorter than the suite's default session TTL, so a call that is
 * blocked by an orphaned key fails before that key expires.
 */
export const LIMIT: { readonly timeoutMs: number } = { timeoutMs: 60_000 };

/** The primitives that can be held exclusively. Most scenarios run once for each. */
export const EXCLUSIVE = ["lock", "election", "semaphore", "readWriteLock"] as const;
export type Exclusive = (typeof EXCLUSIVE)[number];

/** Acquires a lock, a leadership, the only permit of a semaphore, or a write lock. */
export function acquire(q: Client, kind: Exclusive, name: string, options: CallOptions = LIMIT): Promise<HeldLock> {
  switch (kind) {
    case "lock":
      return q.lock(name).acquire(options);
    case "election":
      return q.election(name).campaign("candidate", options);
    case "semaphore":
      return q.semaphore(name, { permits: 1 }).acquire(options);
    case "readWriteLock":
      return q.readWriteLock(name).write.acquire(options);
  }
}

/** Asserts that `q` cannot acquire the resource now. */
export async function assertTaken(q: Client, kind: Exclusive, name: string): Promise<void> {
  await assert.rejects(acquire(q, kind, name, { timeoutMs: 0 }), { code: "TIMEOUT" });
}

/**
 * Gives an acquisition that `q` has started time to join the wait queue. The backend-neutral API cannot list waiters,
 * so this completes several later acquisitions on the same client. Unlike a sleep, these take longer on a slow machine.
 */
export async function roundTrips(q: Client): Promise<void> {
  const name = randomUUID();
  for (let round = 0; round < 5; round++) await (await acquire(q, "lock", name)).release(LIMIT);
}

export function assertIncreasing(earlier: bigint, later: bigint): void {
  assert.ok(later > earlier, `fencing token ${later} was issued after ${earlier}`);
}

/** Reads from an election's observer until the leader has `value`, or until there is none if `value` is null. */
export async function observed(leaders: AsyncIterator<ElectedLeader | null>, value: string | null): Promise<void> {
  for (;;) {
    const next = await leaders.next();
    assert.ok(next.done !== true, `the observer ended before it reported ${value}`);
    if ((next.value?.value ?? null) === value) return;
  }
}
