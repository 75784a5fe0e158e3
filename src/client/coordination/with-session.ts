import { Backoff } from "../connection/backoff.ts";
import {
  type ContextOptions,
  hasCode,
  isRetryable,
  OperationContext,
  tryOnceIfZeroTimeout,
} from "../context/operation-context.ts";
import type { Session, SessionSource } from "../session/session.ts";
import { namesHolder } from "./holder-lookup.ts";

/**
 * Runs `acquire` with a session from `source`. Losing the session also deletes the waiter's key. If `source` replaces
 * lost sessions, `acquire` then runs again with the new session, and rejoins at the back of the wait queue.
 *
 * @param acquire receives a context that also ends when the session does
 */
export async function withSession<T>(
  source: SessionSource,
  options: ContextOptions | undefined,
  acquire: (session: Session, ctx: OperationContext) => Promise<T>,
): Promise<T> {
  const { clock, random } = source.store;
  options = tryOnceIfZeroTimeout(options);
  using outerCtx = new OperationContext(clock, options);
  const backoff = new Backoff(random);
  let session: Session;
  try {
    // With a timeout or a signal, `source` waits through an outage.
    session = await source.current(options);
  } catch (error) {
    // A wrong address must not block the caller for ever. With `NO_LEADER` the address is correct: the other members have
    // not started yet, or an election is in progress.
    if (!hasCode(error, "NO_LEADER")) throw error;
    session = await nextSession(source, outerCtx, backoff);
  }
  for (;;) {
    using ctx = new OperationContext(clock, {}, outerCtx, session);
    try {
      return await acquire(session, ctx);
    } catch (error) {
      if (namesHolder(error)) throw error;
      outerCtx.throwIfDone();
      if (!source.replaces || session.check()) throw error;
    }
    session = await nextSession(source, outerCtx, backoff);
  }
}

/** Obtains another session, retrying transient errors and a full store with backoff until `outerCtx` ends. */
async function nextSession(source: SessionSource, outerCtx: OperationContext, backoff: Backoff): Promise<Session> {
  for (;;) {
    await outerCtx.sleep(backoff.next());
    try {
      return await source.current(outerCtx.callOptions());
    } catch (error) {
      outerCtx.throwIfDone();
      if (!isRetryable(error) && !hasCode(error, "NO_SPACE")) throw error;
    }
  }
}
