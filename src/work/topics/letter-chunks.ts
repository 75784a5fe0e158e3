/**
 * A dead letter of a large message refers to the message's chunks. When retention deletes such a message, it keeps the
 * chunks and lists them under `TopicLayout.kept`. A later trim deletes them once no group has the letter.
 */

import type { Store } from "../../client/connection/store.ts";
import type { OperationContext } from "../../client/context/operation-context.ts";
import { getPrefixOp, readKeys, readNamed } from "../../client/kv/multi-read.ts";
import { deleteOp, getOp, prefixEnd } from "../../client/kv/requests.ts";
import type { ByteString } from "../../shared/wire/kv.ts";
import type { TopicLayout } from "./layout.ts";

/** Maximum number of chunked messages deleted per transaction. */
export const MAX_LARGE_PER_TXN = 20;

/** Returns those of `offsets` for which a group has a dead letter, or is replaying one. */
export async function offsetsWithLetters(
  store: Store,
  layout: TopicLayout,
  partition: number,
  offsets: readonly ByteString[],
  ctx: OperationContext,
): Promise<ReadonlySet<ByteString>> {
  const used = new Set<ByteString>();
  if (offsets.length === 0) return used;
  const { groups } = await readNamed(store, { groups: getPrefixOp(layout.positions(partition)) }, ctx);
  for (const { key } of groups.kvs) {
    const group = layout.group(layout.groupOfPosition(partition, key));
    // A letter moves between these two keys, so they are read at one revision.
    const keysOf = (offset: ByteString): ByteString[] => [
      group.dead(partition, offset),
      group.replay(partition, offset),
    ];
    const reads = offsets.flatMap(keysOf).map((each) => getOp(each, { keysOnly: true }));
    const found = await readKeys(store, reads, ctx);
    for (const offset of offsets) if (keysOf(offset).some((each) => found.has(each))) used.add(offset);
  }
  return used;
}

/** Deletes the kept chunks whose dead letters are gone. */
export async function deleteUnusedChunks(store: Store, layout: TopicLayout, ctx: OperationContext): Promise<void> {
  const rangeEnd = prefixEnd(layout.allKept);
  for (let from = layout.allKept; ;) {
    const { page } = await readNamed(store, { page: getOp(from, { rangeEnd, limit: MAX_LARGE_PER_TXN }) }, ctx);
    const all = page.kvs.map((kv) => ({ ...kv, ...layout.parseKept(kv.key) }));
    const partition = all[0]?.partition;
    if (partition === undefined) return;
    const kept = all.filter((each) => each.partition === partition);
    const offsets = kept.map(({ offset }) => offset);
    const used = await offsetsWithLetters(store, layout, partition, offsets, ctx);
    const success = kept
      .filter(({ offset }) => !used.has(offset))
      .flatMap(({ key, value }) => [deleteOp(key), deleteOp(layout.chunks(value), prefixEnd(layout.chunks(value)))]);
    if (success.length > 0)
      await ctx.raceWrite("topic.trim", () => store.txn({ compare: [], success, failure: [] }, ctx.callOptions()));
    from = `${kept.at(-1)?.key}\0`;
  }
}
