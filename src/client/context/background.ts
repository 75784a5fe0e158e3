import type { Clock, Random } from "../../environment.ts";
import { hasCode } from "./operation-context.ts";

/** The parts of a client that background work needs. A `Store` satisfies this interface. */
export interface BackgroundHost {
  readonly clock: Clock;
  readonly random: Random;
  readonly state?: { readonly is: string };
}

/**
 * Returns the promise that reports the end of background work. If the work fails and the application does not handle
 * this promise, the unhandled rejection ends the process, which is safer than leaving it running without that work. A
 * failure caused by closing the store is marked as handled, because the application closed it.
 */
export function endedPromise(host: BackgroundHost, work: Promise<unknown>): Promise<void> {
  const end = work.then(() => undefined);
  work.catch((error: unknown) => {
    if (hasCode(error, "CLOSED") || host.state?.is === "closed") end.catch(() => undefined);
  });
  return end;
}
