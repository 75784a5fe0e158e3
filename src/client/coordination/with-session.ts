import { Backoff } from "../connection/backoff.ts";
import { hasCode, isRetryable, onceIfZero, Wait, type WaitOptions } from "../context/operation-context.ts";
import type { Session, SessionSource } from "../session/session.ts";

/**
 * Gets into something in the name of a session. When the session is lost meanwhile, the place is lost with it: `enter`
 * is begun anew, at the end of the line, where there is a new session to do it with.
 *
 * @param enter works within the wait it is given, which ends with the session too
 */
export async function admit<T>(
  source: SessionSource,
  options: WaitOptions | undefined,
  enter: (session: Session, wait: Wait) => Promise<T>,
): Promise<T> {
  const { clock, random } = source.store;
  options = onceIfZero(options);
  using whole = new Wait(clock, options);
  const backoff = new Backoff(random);
  let session = await first(source, options, whole, backoff);
  for (;;) {
    using wait = new Wait(clock, {}, whole, session);
    try {
      return await enter(session, wait);
    } catch (error) {
      whole.check();
      if (!source.replaces || session.check()) throw error;
    }
    session = await next(source, whole, backoff);
  }
}

/** Its error tells a wrong address from an outage. */
async function first(
  source: SessionSource,
  options: WaitOptions | undefined,
  whole: Wait,
  backoff: Backoff,
): Promise<Session> {
  try {
    return await source.current(options);
  } catch (error) {
    // The address was right: the cluster's other members have not started yet, or it elects.
    if (!hasCode(error, "NO_LEADER")) throw error;
    return await next(source, whole, backoff);
  }
}

/** Later ones are waited for, whatever passes. */
async function next(source: SessionSource, whole: Wait, backoff: Backoff): Promise<Session> {
  for (;;) {
    await whole.sleep(backoff.next());
    try {
      return await source.current(whole.call());
    } catch (error) {
      whole.check();
      if (!isRetryable(error)) throw error;
    }
  }
}
