/** Details of a hold that the CLI needs and `HeldLock` does not expose, for both a cluster and the other backends. */
import { endOnEviction } from "../../client/coordination/eviction.ts";
import type { Hold } from "../../client/coordination/hold.ts";
import type { HeldLock } from "../../client/coordination/interfaces.ts";
import type { BackendHold } from "../../client/drivers/hold.ts";
import type { Clock } from "../../environment.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import { textOf } from "../../shared/wire/byte-string.ts";

export interface Ownership {
  readonly hold: HeldLock;
  /** The name given on the command line. */
  readonly name: string;
  /** The hold's key on a Quorate or etcd cluster. On other backends, `key` is the name and `leaseId` is 0. */
  readonly key: string;
  readonly leaseId: bigint;
  readonly lease: BackendHold["lease"];
  readonly clock: Clock;
}

/** Also makes the hold end if another client deletes its key. */
export function ownershipOf(name: string, held: HeldLock): Ownership {
  // The code below tells the two types apart by a property, because `instanceof` would load both implementations.
  const hold = held as Hold | BackendHold;
  if (!("session" in hold)) return { hold, name, key: name, leaseId: 0n, lease: hold.lease, clock: nodeClock };
  const { session } = hold;
  // A leadership already watches its key.
  if (!("resign" in held)) endOnEviction(hold);
  return {
    hold,
    name,
    key: textOf(hold.key),
    leaseId: session.id,
    lease: session,
    clock: session.store.clock,
  };
}
