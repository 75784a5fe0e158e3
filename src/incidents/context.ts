/** What the dashboard and `quorate incidents` give to a check. */
import { QuorateError } from "../errors.ts";
import type { Quorate } from "../index.ts";

export interface CheckContext {
  /** A client with the permissions of the user who has asked. */
  readonly q: Quorate;
  /** Options for library calls. The signal aborts on timeout and, for a query, when the browser disconnects. */
  readonly call: { readonly signal: AbortSignal; readonly timeoutMs: number };
}

export function isUnauthenticated(error: unknown): boolean {
  return error instanceof QuorateError && (error.code === "UNAUTHENTICATED" || error.code === "USER_EMPTY");
}
