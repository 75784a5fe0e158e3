/** Identifies the process that a client runs in, so that operators can find a lock holder or a worker. */
import type { Store } from "./store.ts";

/** The host name and process ID of a client. */
export interface ProcessIdentity {
  readonly host: string;
  readonly pid: number;
  /** @internal When the process started. Containers can have the same host name and process ID. */
  readonly timeOrigin?: number;
  /** @internal Absent in the main thread. */
  readonly threadId?: number;
}

/**
 * Returns the identity of the store's process. Null for a store that was not given one, as in a browser or in the
 * simulator, whose runs must not depend on the machine.
 */
export function processIdentity(
  store: Store & { readonly identity?: ProcessIdentity | undefined },
): ProcessIdentity | null {
  return store.identity ?? null;
}

/** Returns `host:pid`, the default label of a lock holder, or "" without an identity. */
export function processLabel(identity: ProcessIdentity | null): string {
  return identity === null ? "" : `${identity.host}:${identity.pid}`;
}
