/** Gives a check its timeout, and turns its error into a result. */

import { hasCode, OperationContext } from "../client/context/operation-context.ts";
import { isError } from "../errors.ts";
import type { Result } from "../work/operations.ts";
import { type CheckContext, isUnauthenticated } from "./context.ts";

export type Part = (context: CheckContext) => Promise<Result>;

/** Shorter than the request's timeout, so that the members are reported while the store is unavailable. */
const TIMEOUT_MS = 5_000;

export function bounded(part: Part): Part {
  return (context) => withTimeout(part, context).catch(failureOf);
}

export async function withTimeout(part: Part, context: CheckContext): Promise<Result> {
  using ctx = new OperationContext(context.q.store.clock, { ...context.call, timeoutMs: TIMEOUT_MS });
  // A check that times out is aborted with the request, once the response is sent.
  return await ctx.race(part(context));
}

export function failureOf(error: unknown): Result {
  if (isUnauthenticated(error) || !isError(error)) throw error;
  const { message } = error;
  if (hasCode(error, "PERMISSION_DENIED")) return { findings: [], unknown: null, isDenied: true };
  const unknown = hasCode(error, "TIMEOUT") ? `the store did not respond in ${TIMEOUT_MS / 1_000} s` : message;
  return { findings: [], unknown, hasFailed: true };
}
