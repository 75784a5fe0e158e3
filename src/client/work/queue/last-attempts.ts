/**
 * The last attempts at what may have killed the programs that had it: in one program they begin one after the other. So of all that
 * were in the hands of the same dead, only the one that kills again is counted for it.
 */
import type { Clock } from "../../../environment.ts";
import type { OperationContext } from "../../context/operation-context.ts";
import type { Session } from "../../session/session.ts";

/** One that its program has survived for so long lets the next one begin; ms. */
const PROBATION_MS = 5_000;

/** When the turn of the last one that came is over; a session is a program's. */
const turns = new WeakMap<Session, Promise<void>>();

/** Resolves when it may begin; the result is to be called when it has ended. @throws QuorateError what ended the wait */
export async function turnIn(session: Session, clock: Clock, ctx: OperationContext): Promise<() => void> {
  const before = turns.get(session) ?? Promise.resolve();
  const { promise: over, resolve: end } = Promise.withResolvers<void>();
  turns.set(session, over);
  try {
    await ctx.race(before);
  } catch (error) {
    void before.then(end);
    throw error;
  }
  const timer = clock.after(PROBATION_MS, end);
  return () => {
    timer.cancel();
    end();
  };
}
