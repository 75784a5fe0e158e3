import type { Clock, Random } from "../../environment.ts";
import { hasCode } from "./operation-context.ts";

/** What background work needs from its client. A `Store` is one. */
export interface BackgroundHost {
  readonly clock: Clock;
  readonly random: Random;
  readonly state?: { readonly is: string };
}

/**
 * The end of what works by itself. Where it cannot go on and nobody has asked to hear of that, the promise is rejected unheard, and Node
 * ends the process with the reason: better than one that seems to work. That the store is closed is none; its program knows of that.
 */
export function endedPromise(host: BackgroundHost, work: Promise<unknown>): Promise<void> {
  const end = work.then(() => undefined);
  work.catch((error: unknown) => {
    if (hasCode(error, "CLOSED") || host.state?.is === "closed") end.catch(() => undefined);
  });
  return end;
}
