/** Moves many dead letters back into their queue. */

import type { Store } from "../../../client/connection/store.ts";
import type { OperationContext } from "../../../client/context/operation-context.ts";
import { keyPart } from "../../../client/kv/names.ts";
import type { OrderedIds } from "../../../client/kv/ordered-ids.ts";
import { deleteOp, isCreatedAt, putOp, rangeAt } from "../../../client/kv/requests.ts";
import { BYTES_PER_TXN, type WakeUps, wakeOps } from "../../../client/session/combine-writes.ts";
import type { ByteString, KeyValue, RequestOp } from "../../../shared/wire/kv.ts";
import { readValues } from "../../storage/bulk.ts";
import { type Layout, messageIdOf, sequenceOf } from "../../storage/layout.ts";
import { entryOf, type QueueEntry } from "./entry.ts";
import { decodeLenient, encodeStored } from "./envelope.ts";

/** A letter takes up to four writes, and etcd allows 128 operations in a transaction. */
const LETTERS_PER_TXN = 30;

/**
 * Replays the listed dead letters that still exist, and returns their number. Each batch is atomic, so the messages of
 * a message group keep their order.
 */
export async function replayLetters(
  { store, layout, orderedIds }: { readonly store: Store; readonly layout: Layout; readonly orderedIds: OrderedIds },
  listed: readonly KeyValue[],
  ctx: OperationContext,
): Promise<number> {
  let replayed = 0;
  for (let remaining = listed; remaining.length > 0;) {
    const found = await readValues(store, remaining.slice(0, LETTERS_PER_TXN), ctx);
    let bytes = 0;
    const letters = found.filter(({ key, value }, at) => {
      bytes += 8 * key.length + value.length;
      return at === 0 || bytes <= BYTES_PER_TXN;
    });
    const success: RequestOp[] = [];
    const wakeUps: WakeUps[] = [];
    /** The first entry of each message group. Later ones have higher sequence numbers, so they need no comparison. */
    const firsts = new Map<ByteString, QueueEntry>();
    for (const { key, value } of letters) {
      const stored = decodeLenient(key, value, 0);
      const { dead: _, ...envelope } = stored.envelope;
      const groupKey = envelope.k === undefined ? null : keyPart(envelope.k, "a message's key");
      const entry = entryOf(layout, envelope, groupKey, orderedIds.next(), messageIdOf(key), 0);
      success.push(deleteOp(key), putOp(entry.key, encodeStored({ envelope, payload: stored.payload })));
      wakeUps.push({ wakeKeys: entry.wakeKeys });
      if (groupKey !== null && !firsts.has(groupKey)) firsts.set(groupKey, entry);
    }
    const request = {
      compare: [
        ...letters.map(({ key, createRevision }) => isCreatedAt(key, createRevision)),
        ...[...firsts.values()].flatMap(({ compare }) => compare),
      ],
      success: [...success, ...wakeOps(wakeUps)],
      failure: [...firsts.values()].flatMap(({ readLast }) => readLast ?? []),
    };
    const { succeeded, responses } = await ctx.raceWrite("the replay", () => store.txn(request, ctx.callOptions()));
    if (succeeded) {
      replayed += letters.length;
      remaining = [...found.slice(letters.length), ...remaining.slice(LETTERS_PER_TXN)];
    } else {
      for (const at of responses.keys())
        for (const { key } of rangeAt(responses, at).kvs) orderedIds.seen(sequenceOf(key));
    }
  }
  return replayed;
}
