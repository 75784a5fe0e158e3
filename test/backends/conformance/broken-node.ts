/** Tests the failure policy for one broken node of a cluster: clients that know the other nodes continue there. */
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import type { CoordinationClient } from "../../../src/index.ts";
import { assertIncreasing, LIMIT } from "./steps.ts";

export interface BrokenNode {
  readonly clients: readonly CoordinationClient[];
  /** How long a hold lasts without a renewal. */
  readonly ttlMs: number;
  /** Starts the lock names. */
  readonly prefix?: string;
  readonly fail: () => unknown;
  readonly repair: () => unknown;
}

/** Holds must outlast a TTL without the node, and its late responses. New locks must be granted meanwhile. */
export async function assertClientsContinue({ clients, ttlMs, prefix = "", fail, repair }: BrokenNode): Promise<void> {
  const locks = clients.map((q) => q.lock(prefix + randomUUID()));
  const holds = await Promise.all(locks.map((lock) => lock.acquire(LIMIT)));
  try {
    await fail();
    await delay(ttlMs);
    for (const held of holds) held.assertHeld();
    for (const q of clients) await (await q.lock(prefix + randomUUID()).acquire(LIMIT)).release(LIMIT);
  } finally {
    await repair();
  }
  await delay(ttlMs / 6);
  for (const [index, held] of holds.entries()) {
    assert.equal(await locks[index].tryAcquire(LIMIT), null);
    held.assertHeld();
    await held.release(LIMIT);
    await using next = await locks[index].acquire(LIMIT);
    assertIncreasing(held.fence, next.fence);
  }
}
