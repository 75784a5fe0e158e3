/** Calls the participants of a three-phase transaction with a time limit. */

import type { CallOptions } from "../../client/connection/store.ts";
import { OperationContext } from "../../client/context/operation-context.ts";
import type { Clock, Random } from "../../environment.ts";

/** The clock and random source that three-phase commit uses. */
export interface Ports {
  readonly clock: Clock;
  readonly random: Random;
}

export const CALL_TIMEOUT_MS = 5_000;

/** Runs a call, and rejects with `TIMEOUT` even if the participant ignores its time limit. */
export async function callWithTimeout<T>(
  clock: Clock,
  participant: string,
  timeoutMs: number,
  send: (call: CallOptions) => Promise<T>,
): Promise<T> {
  using ctx = new OperationContext(clock, { timeoutMs, label: `participant ${participant}` });
  return await ctx.race(send({ timeoutMs }));
}
