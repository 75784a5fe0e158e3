/** Applies `outage.ts` to the messages of a `process` handler. */

import { snoozeDelayOf } from "../../../client/context/snooze.ts";
import { refusalIn } from "../../../client/context/unavailable.ts";
import type { Clock, Random } from "../../../environment.ts";
import type { StoredOutage } from "../worker-registry.ts";
import { Outage, type Run } from "./outage.ts";
import type { ClaimControl } from "./throttle.ts";

export function messageOutage(
  { clock, random }: { readonly clock: Clock; readonly random: Random },
  source: string,
  claims: ClaimControl | undefined,
): Outage {
  let stored: StoredOutage | undefined;
  // The reason stays out of the registry, because the queue may be encrypted.
  const message = "the handler has called unavailable(); the worker's log has the reason";
  const report = {
    begin: (): StoredOutage => (stored ??= { code: "UNAVAILABLE", message, since: Math.floor(clock.wallClock()) }),
    end: (): void => {
      stored = undefined;
    },
  };
  return new Outage({ clock, random, source, item: "message", claims, report });
}

/**
 * Reports what a handler has thrown or returned. Returns the message's delay if it is snoozed or refused.
 * @param returnsToQueue whether the message needs a new claim, which the outage can hold back
 */
export function reportOutcome(outage: Outage, run: Run, outcome: unknown, returnsToQueue: boolean): number | undefined {
  const snoozeMs = snoozeDelayOf(outcome);
  const refusal = snoozeMs === undefined ? undefined : refusalIn(outcome);
  if (refusal !== undefined)
    return outage.refuse(run, refusal, run.messageId).delayMs ?? (returnsToQueue ? 0 : outage.backoffMs);
  outage.succeed(run);
  return snoozeMs;
}
