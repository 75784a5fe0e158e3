import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { setTimeout as delay } from "node:timers/promises";
import { connect } from "../../../src/backends/zookeeper/index.ts";
import { LIMIT } from "../conformance/steps.ts";
import { LONG_TIMEOUTS } from "./server.ts";

const TTL_MS = 15_000;
const CLIENTS = 12;

/** Asserts that clients in every phase of the renewal cycle keep their locks, during `fault` and for a TTL after it. */
export async function assertLocksSurvive(url: string, fault: (ttlMs: number) => unknown): Promise<void> {
  await using clients = new AsyncDisposableStack();
  const holds = [];
  for (let index = 0; index < CLIENTS; index++) {
    const q = clients.use(await connect(url, { ...LONG_TIMEOUTS, sessionTtlMs: TTL_MS }));
    const lock = q.lock(randomUUID());
    holds.push({ lock, held: await lock.acquire(LIMIT) });
    await delay(TTL_MS / 3 / CLIENTS);
  }
  await delay(TTL_MS / 3);
  await fault(TTL_MS);
  await delay(TTL_MS);
  for (const { lock, held } of holds) {
    held.assertHeld();
    assert.equal(await lock.tryAcquire(LIMIT), null);
  }
}
