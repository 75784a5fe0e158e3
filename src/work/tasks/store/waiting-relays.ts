/** Finds the relays that a plain replacement passes; see `../submit/relay-order.ts`. Concurrent reads share requests. */

import type { Store } from "../../../client/connection/store.ts";
import type { OperationContext } from "../../../client/context/operation-context.ts";
import { getPrefixOp, readKeys } from "../../../client/kv/multi-read.ts";
import { namePrefix } from "../../../client/kv/names.ts";
import { patiently } from "../../../client/session/preliminary-request.ts";
import type { ByteString, RequestOp } from "../../../shared/wire/kv.ts";
import { SharedReads } from "../../storage/shared-reads.ts";
import { TaskKeys } from "../format/task/keys.ts";
import { submittingTypeOf } from "../format/task/sending-task.ts";

/** Each key takes two operations. */
const BOUNDS = { maxWeight: 64, maxInFlight: 1 };

/** A read moves the committed relays of an encoded key into the store, and returns whether any has yet to end. */
export type WaitingRelays = SharedReads<ByteString, boolean>;

export function waitingRelays(store: Store, type: string): WaitingRelays {
  const keys = relayKeysOf(type);
  const prefixesOf = (limitKey: ByteString): ByteString[] => [keys.keyed(limitKey), keys.slots(limitKey)];
  const read = async (limitKeys: readonly ByteString[], ctx: OperationContext): Promise<boolean[]> => {
    await store.databaseServer?.inbox?.moveRelays(submittingTypeOf(type), limitKeys, ctx.callOptions());
    const found = [...(await readKeys(store, limitKeys.flatMap(prefixesOf).map(firstKeyOp), ctx)).keys()];
    return limitKeys.map((each) => prefixesOf(each).some((prefix) => found.some((key) => key.startsWith(prefix))));
  };
  return new SharedReads(store.clock, BOUNDS, (limitKeys, ctx) => patiently(store, ctx, () => read(limitKeys, ctx)));
}

/** Returns the keys of the relays that submit tasks of `type`. */
export function relayKeysOf(type: string): TaskKeys {
  return new TaskKeys(namePrefix("task", submittingTypeOf(type)));
}

export function firstKeyOp(prefix: ByteString): RequestOp {
  return getPrefixOp(prefix, { keysOnly: true, limit: 1, maxCount: 0 });
}
