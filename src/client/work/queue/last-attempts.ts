/**
 * The last attempts at what may have killed the programs that had it: in one program they begin one after the other. So of all that
 * were in the hands of the same dead, only the one that kills again is counted for it.
 */
import type { Clock } from "../../../environment.ts";
import type { OperationContext } from "../../context/operation-context.ts";
import type { Session } from "../../session/session.ts";

/** One that its program has survived for so long lets the next one begin; ms. */
const ISOLATION_MS = 5_000;

/** When the turn of the last one that came is over; a session is a program's. */
const lastSlots = new WeakMap<Session, Promise<void>>();

/** Resolves when it may begin; the result is to be called when it has ended. @throws QuorateError what ended the wait */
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
