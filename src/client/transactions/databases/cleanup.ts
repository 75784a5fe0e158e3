import { nodeClock } from "../../../shared/node/clock.ts";

/** The minimum time to wait for a rollback, in ms. It applies even if the transaction's deadline has passed. */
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
