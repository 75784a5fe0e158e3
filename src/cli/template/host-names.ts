/**
 * Tracks whether a host name resolves. nginx and HAProxy reject a whole config file if one of its host names does not
 * resolve.
 */
import dns from "node:dns/promises";
import { setTimeout as delay } from "node:timers/promises";

/** The maximum time for which the first lookup can delay rendering. */
const FIRST_LOOKUP_MS = 2_000;
const RECHECK_MS = 10_000;

/**
 * Looks up `host` periodically until `signal` is aborted. Reports whether it resolves, at first and after each change.
 */
export async function watchHostName(
  host: string,
  signal: AbortSignal,
  report: (resolves: boolean) => void,
): Promise<void> {
  let last: boolean | null = null;
  const update = (resolves: boolean): void => {
    if (resolves !== last) report(resolves);
    last = resolves;
  };
  const slow = setTimeout(() => update(false), FIRST_LOOKUP_MS).unref();
  for (;;) {
    try {
      await dns.lookup(host);
      update(true);
    } catch (error) {
      // An outage of the resolver must not remove instances that work.
      if (last === null || (error as NodeJS.ErrnoException).code === "ENOTFOUND") update(false);
    }
    clearTimeout(slow);
    await delay(RECHECK_MS, undefined, { signal, ref: false });
  }
}
