/** Divides `maxTotalConnections` between the pool and the listener. */
import type { Dialler } from "./target.ts";

/** One connection for calls, and one for leases. */
export const MIN_TOTAL_CONNECTIONS = 2;

export interface Diallers {
  readonly dialler: Dialler;
  /** Opens the connection that listens for notifications. It differs from `dialler` if the user has set `listenUrl`. */
  readonly listenDialler: Dialler;
  /** Infinite unless the user has set it. */
  readonly maxTotalConnections: number;
}

/** A pooler in transaction mode would accept LISTEN, and deliver nothing. */
export function mayListen({ dialler, listenDialler, maxTotalConnections }: Diallers): boolean {
  return maxTotalConnections > MIN_TOTAL_CONNECTIONS && (listenDialler !== dialler || dialler.isDirect !== false);
}

/** Returns the most connections that the pool may have, for all purposes. */
export function poolTotal(diallers: Diallers): number {
  return diallers.maxTotalConnections - (mayListen(diallers) ? 1 : 0);
}
