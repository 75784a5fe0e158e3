/**
 * Isolates poison messages. When a consumer crashes, each message it was handling loses an attempt. A process therefore starts
 * the last attempts of such messages one at a time, up to 5 s apart, so that only the message that causes the crash is
 * dead-lettered.
 */
import type { Clock } from "../../../environment.ts";
import type { OperationContext } from "../../context/operation-context.ts";
import type { Session } from "../../session/session.ts";

/** If the process survives an attempt for this many ms, the next attempt may start. */
const ISOLATION_MS = 5_000;

/** For each session, which represents a process, a promise that resolves when the most recently queued slot ends. */
const lastSlots = new WeakMap<Session, Promise<void>>();

/**
 * Resolves when the attempt may start. Call the returned function when the attempt has ended.
 * @throws QuorateError the error that ended `ctx`
 */
export async function acquireLastAttemptSlot(
  session: Session,
  clock: Clock,
  ctx: OperationContext,
): Promise<() => void> {
  const previousSlot = lastSlots.get(session) ?? Promise.resolve();
  const { promise: slotEnded, resolve: end } = Promise.withResolvers<void>();
  lastSlots.set(session, slotEnded);
  try {
    await ctx.race(previousSlot);
  } catch (error) {
    void previousSlot.then(end);
    throw error;
  }
  const timer = clock.after(ISOLATION_MS, end);
  return () => {
    timer.cancel();
    end();
  };
}
