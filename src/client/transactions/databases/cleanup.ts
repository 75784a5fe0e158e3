import { nodeClock } from "../../../shared/node/clock.ts";

/** How long a rollback is awaited after the transaction's deadline, in ms. */
const GRACE_MS = 250;

/**
 * Waits for a rollback, but not much beyond the transaction's deadline: the server may be frozen, or the pool exhausted.
 * The rollback continues in the background. Nothing commits the branch meanwhile.
 */
export async function awaitCleanup(cleanup: Promise<void>, deadline: number): Promise<void> {
  if (!Number.isFinite(deadline)) return await cleanup;
  const { promise: expired, resolve } = Promise.withResolvers<void>();
  const timer = nodeClock.after(Math.max(GRACE_MS, deadline - nodeClock.now()), resolve, true);
  await Promise.race([cleanup, expired]).finally(() => timer.cancel());
}
