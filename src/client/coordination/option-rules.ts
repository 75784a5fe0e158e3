/** Validation rules that several primitives share. */
import { MISPLACED, NO_INDEX, type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import type { CallOptions } from "../connection/store.ts";

const LIFETIME_ADVICE =
  "it is held as long as its session lives; set sessionTtlMs on the client, or use q.session({ ttlMs })";
const RETRIES_ADVICE = "waiters are queued and do not poll; bound the wait with timeoutMs in the call that waits";

/**
 * Maps the lifetime and retry options of Redlock and similar libraries to the advice shown when a caller passes them.
 */
export function adviceForLockOptions(lifetime: string, retries: string): Record<string, string> {
  return {
    ttl: lifetime,
    duration: lifetime,
    lease: lifetime,
    leasetime: lifetime,
    expires: lifetime,
    expiry: lifetime,
    sessionttl: lifetime,
    retries,
    retrycount: retries,
    retrydelay: retries,
  };
}

const FOREIGN_OPTION_ADVICE = adviceForLockOptions(LIFETIME_ADVICE, RETRIES_ADVICE);

/** Options of primitives whose keys are attached to a session. */
export const IN_SESSION: Spec<{ session: unknown }> = {
  session: is.session,
  [MISPLACED]: { ...FOREIGN_OPTION_ADVICE, timeout: "pass timeoutMs to the call that waits, such as acquire()" },
};

/** Options of calls that acquire a resource. */
export const ACQUIRE: Spec<CallOptions> = { ...is.CALL, [MISPLACED]: FOREIGN_OPTION_ADVICE, [NO_INDEX]: true };
