/** Repeats the checks for a caller that has no earlier ones, until a finding that lasts has become an incident. */

import { setMaxListeners } from "node:events";
import { OperationContext } from "../client/context/operation-context.ts";
import type { Quorate } from "../index.ts";
import { GRACE_MS } from "../work/operations.ts";
import { type Check, runChecks } from "./checks.ts";
import { MIN_SIGHTINGS } from "./sightings.ts";

const INTERVAL_MS = 2_500;
const TIMEOUT_MS = 10_000;

/** Returns each check's last result. */
export async function sampleChecks(q: Quorate): Promise<Check[]> {
  const { clock } = q.store;
  using ctx = new OperationContext(clock, {});
  await checkOnce(q);
  const endsAt = clock.now() + GRACE_MS;
  for (let samples = 2; ; samples++) {
    await ctx.sleep(Math.max(0, Math.min(INTERVAL_MS, endsAt - clock.now())));
    const isLast = samples >= MIN_SIGHTINGS && clock.now() >= endsAt;
    const checks = await checkOnce(q);
    // An election can begin during the last check.
    if (isLast) return checks.some(({ hasFailed }) => hasFailed) ? await checkOnce(q) : checks;
  }
}

export async function checkOnce(q: Quorate): Promise<Check[]> {
  const controller = new AbortController();
  setMaxListeners(0, controller.signal);
  try {
    return await runChecks({ q, call: { signal: controller.signal, timeoutMs: TIMEOUT_MS } });
  } finally {
    // A check that has timed out leaves reads in flight.
    controller.abort();
  }
}
