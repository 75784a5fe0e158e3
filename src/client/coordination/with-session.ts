import { Backoff } from "../connection/backoff.ts";
import {
  type ContextOptions,
  hasCode,
  isRetryable,
  OperationContext,
  tryOnceIfZeroTimeout,
} from "../context/operation-context.ts";
import type { Session, SessionSource } from "../session/session.ts";

/**
 * Gets into something in the name of a session. When the session is lost meanwhile, the place is lost with it: `enter`
 * is begun anew, at the end of the line, where there is a new session to do it with.
 *
 * @param enter works within the wait it is given, which ends with the session too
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
  let session = await firstSession(source, options, outerCtx, backoff);
  for (;;) {
    using ctx = new OperationContext(clock, {}, outerCtx, session);
    try {
      return await acquire(session, ctx);
    } catch (error) {
      outerCtx.throwIfDone();
      if (!source.replaces || session.check()) throw error;
    }
    session = await nextSession(source, outerCtx, backoff);
  }
}

/** Its error tells a wrong address from an outage. */
async function firstSession(
  source: SessionSource,
  options: ContextOptions | undefined,
  outerCtx: OperationContext,
  backoff: Backoff,
): Promise<Session> {
  try {
    return await source.current(options);
  } catch (error) {
    // The address was right: the cluster's other members have not started yet, or it elects.
    if (!hasCode(error, "NO_LEADER")) throw error;
    return await nextSession(source, outerCtx, backoff);
  }
}

/** Later ones are waited for, whatever passes. */
async function nextSession(source: SessionSource, outerCtx: OperationContext, backoff: Backoff): Promise<Session> {
  for (;;) {
    await outerCtx.sleep(backoff.next());
    try {
      return await source.current(outerCtx.callOptions());
    } catch (error) {
      outerCtx.throwIfDone();
      if (!isRetryable(error)) throw error;
    }
  }
}
