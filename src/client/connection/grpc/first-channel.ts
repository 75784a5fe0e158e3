import { nodeClock } from "../../../shared/node/clock.ts";
import type { Channel, Dialler } from "../channel.ts";

/** The delay in ms before the next address is tried in parallel (RFC 8305, section 5). */
const STAGGER_MS = 250;

/**
 * Connects to whichever address completes its handshake first, and cancels the other attempts.
 * @param diallers at least one, in order of preference
 * @throws the first failure, if all attempts fail
 */
export async function firstChannel(
  diallers: readonly Dialler[],
  timeoutMs: number,
  signal: AbortSignal,
): Promise<Channel> {
  const { promise, resolve, reject } = Promise.withResolvers<Channel>();
  const won = new AbortController();
  const untried = [...diallers];
  const failures: unknown[] = [];
  const tryNext = (): void => {
    if (won.signal.aborted) return;
    untried
      .shift()
      ?.dial(timeoutMs, AbortSignal.any([signal, won.signal]))
      .then(
        (channel) => {
          if (won.signal.aborted) return channel.close();
          won.abort();
          resolve(channel);
        },
        (failure: unknown) => {
          if (failures.push(failure) === diallers.length) reject(failures[0]);
          else tryNext();
        },
      );
  };
  const staggerMs = Math.min(STAGGER_MS, timeoutMs / diallers.length);
  const stagger = diallers.map((_, at) => nodeClock.after((at + 1) * staggerMs, tryNext, true));
  tryNext();
  try {
    return await promise;
  } finally {
    for (const timer of stagger) timer.cancel();
  }
}
