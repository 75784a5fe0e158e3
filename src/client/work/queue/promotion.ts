/** Brings delayed messages into their lanes when they are due. Any consumer may; the transaction lets one. */

import type { ByteString, RequestOp } from "../../../shared/wire/kv.ts";
import type { Store } from "../../connection/store.ts";
import type { OperationContext } from "../../context/operation-context.ts";
import { keyPart } from "../../kv/names.ts";
import { moment, OrderedIds } from "../../kv/ordered-ids.ts";
import { deleteOp, getOp, isCreatedAt, putOp, rangeAt, rangeRequest } from "../../kv/requests.ts";
import type { Combiner, Stepped } from "../../session/txn-batcher.ts";
import { decodeAny, encodeStored } from "./envelope.ts";
import { type Layout, placeOf, tokenOf } from "./layout.ts";
import { type EntryPlace, entryOf } from "./sender.ts";

const MOST = 32;

/** Returns how many there were. */
export async function promote(
  store: Store,
  layout: Layout,
  combiner: Combiner,
  ctx: OperationContext,
): Promise<number> {
  const from = layout.allDelayed;
  const rangeEnd = `${from}${moment(store.clock.wallClock() + 1)}`;
  // All who consume come at the same time, and the transaction decides: what a member knows will do.
  const call = { ...ctx.callOptions(), consistency: "session" } as const;
  const { kvs } = await ctx.race(store.range(rangeRequest(from, { rangeEnd, limit: MOST }), call));
  const orderedIds = new OrderedIds(store);
  const steps = kvs.map(async (kv) => {
    const token = tokenOf(kv.key);
    const { fault, ...stored } = decodeAny(kv.key, kv.value, 0);
    const { envelope } = stored;
    if (fault !== null) {
      const dead = { reason: `the message cannot be read: ${String(fault)}`, at: store.clock.wallClock(), attempts: 0 };
      const value = encodeStored({ ...stored, envelope: { ...envelope, dead } });
      const success = [deleteOp(kv.key), putOp(layout.dead(token), value)];
      const compare = [isCreatedAt(kv.key, kv.createRevision)];
      return (await combiner.add({ request: { compare, success, failure: [] } })).succeeded;
    }
    const part = envelope.k === undefined ? null : keyPart(envelope.k, "a message's key");
    for (;;) {
      const entry = entryOf(layout, envelope, part, orderedIds.next(), token, 0);
      const stepped = await combiner.add({
        request: {
          compare: [isCreatedAt(kv.key, kv.createRevision), ...entry.compare],
          success: [deleteOp(kv.key), putOp(entry.key, kv.value)],
          failure: inTheWay(kv.key, entry),
        },
        marks: entry.marks,
        news: entry.news,
      });
      if (stepped.succeeded) return true;
      if (!isCrowded(stepped, orderedIds)) return false;
    }
  });
  return (await Promise.all(steps)).filter(Boolean).length;
}

/** Reads why a message could not go from where it is into its line. */
export function inTheWay(from: ByteString, { last }: EntryPlace): readonly RequestOp[] {
  return last === null ? [] : [getOp(from, { keysOnly: true }), last];
}

/**
 * Whether it could not because its line has a later place, given by a clock that is ahead. Then the next stamp is later still:
 * who waited for its own clock to come so far would try again all the time.
 */
export function isCrowded({ responses }: Stepped, orderedIds: OrderedIds): boolean {
  if (responses === null || responses.length === 0 || rangeAt(responses, 0).kvs.length === 0) return false;
  const later = rangeAt(responses, 1).kvs[0];
  if (later === undefined) return false;
  orderedIds.seen(placeOf(later.key));
  return true;
}
