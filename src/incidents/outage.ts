/** Says why the store has not responded. A timeout alone does not tell a lost quorum from an endpoint that is down. */
import type { Quorate, RemoteStore, Store } from "../index.ts";
import { MEMBER_STARTING } from "../shared/wire/etcd-errors.ts";

/** Returns each endpoint with its error, or undefined if the client is connected to one, or has no endpoints. */
export function unreachableEndpoints(q: Quorate): string | undefined {
  const store: Store & Partial<Pick<RemoteStore, "unreachable">> = q.store;
  return store.unreachable ? endpointsIn(store.unreachable) : undefined;
}

/** Returns the list of endpoints in a cluster's `UNAVAILABLE` error. */
export function endpointsIn({ message }: Error): string | undefined {
  return /no member can be reached: (.*)/s
    .exec(message)?.[1]
    ?.replaceAll(MEMBER_STARTING, "it is waiting for a leader");
}

/** A starting member reports this only to a client that it has asked to log in. */
export function awaitsLeaderForLogin({ message }: Error): boolean {
  return message.includes(MEMBER_STARTING);
}

export function describeTimeout(q: Quorate | undefined, timeoutMs: number): string {
  const cause = (q && unreachableEndpoints(q)) ?? "check that it is reachable and has a quorum";
  return `the store did not respond in ${timeoutMs / 1_000} s: ${cause}`;
}

/** A timeout's remedy is for the author of the call. It does not help an operator whose store or service is down. */
export function withoutTimeoutAdvice(message: string): string {
  return message.replace(/: (?:raise|increase) timeoutMs, or retry later/g, "");
}
