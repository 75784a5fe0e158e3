/**
 * Applies a topic's retention policy: deletes the messages that are too old, and the oldest messages beyond the size
 * limit.
 *
 *     read keys (they contain time and size) ─▶ compute cutoff ─▶ read group positions ─▶ delete up to the cutoff
 *
 * If a group has not reached the cutoff, either the deletion stops at its position or its loss is recorded
 * (`retainUndone`).
 *
 * No leader is needed. The transaction checks the state on which it is based, so concurrent trims are safe.
 */

import type { Store } from "../../client/connection/store.ts";
import type { OperationContext } from "../../client/context/operation-context.ts";
import { getPrefixOp, readKeys, readNamed } from "../../client/kv/multi-read.ts";
import { textOfPart } from "../../client/kv/names.ts";
import { stampOfTime } from "../../client/kv/ordered-ids.ts";
import { comparison, deleteOp, getOp, isAbsent, prefixEnd, putOp } from "../../client/kv/requests.ts";
import { logOf } from "../../shared/arguments/warning.ts";
import { type ByteString, type Compare, type KeyValue, type RequestOp, SortOrder } from "../../shared/wire/kv.ts";
import { CHUNK_BYTES, MAX_INLINE_BYTES } from "../storage/chunks.ts";
import { bytesOfMessage, offsetOfMessage, type TopicLayout } from "./layout.ts";
import { deleteUnusedChunks, MAX_LARGE_PER_TXN, offsetsWithLetters } from "./letter-chunks.ts";
import { BEGINNING, previousOffset } from "./offset.ts";
import { decodeLoss, encodeLoss } from "./retention-loss.ts";

/** A topic's retention policy. By default, all messages are retained. */
export interface Retention {
  /** Minimum time for which messages are retained, in ms, unless `retainBytes` deletes them earlier. */
  readonly retainMs?: number;
  /**
   * Minimum number of message bytes to retain, divided among the partitions. `retainMs` can delete messages earlier.
   * Each partition keeps its newest messages until they reach its share, and can exceed that by 3% and one message.
   */
  readonly retainBytes?: number;
  /**
   * Whether to retain messages that a consumer group has not processed; default true. If false, they can be deleted,
   * and the group is notified of the loss.
   */
  readonly retainUndone?: boolean;
}

/** Maximum number of keys per read, and of messages deleted per transaction. */
const PAGE = 1_000;
/** A partition's share of `retainBytes` is measured, and deleted, in about this many blocks. */
const BLOCKS = 32;
/** A partition is left to the next trim after this many transactions have conflicted with other writes. */
const MAX_CONFLICTS = 5;

interface Block {
  lastOffset: ByteString;
  bytes: number;
}

export class Trimmer {
  readonly #store: Store;
  readonly #layout: TopicLayout;
  readonly #retention: Retention;
  readonly #description: string;
  /**
   * For each partition, the sizes of the ranges already scanned. Messages are immutable, so they are scanned only once.
   */
  readonly #blocks: readonly Block[][];
  /**
   * For each partition, the offset below which messages exceed `retainBytes`. It is remembered because a lagging group
   * can delay the deletion.
   */
  readonly #sizeCutoffs: (ByteString | null)[];

  constructor(store: Store, layout: TopicLayout, retention: Retention, description: string) {
    this.#description = description;
    this.#store = store;
    this.#layout = layout;
    this.#retention = retention;
    this.#blocks = Array.from({ length: layout.partitions }, () => []);
    this.#sizeCutoffs = this.#blocks.map(() => null);
  }

  get isNeeded(): boolean {
    return this.#retention.retainMs !== undefined || this.#retention.retainBytes !== undefined;
  }

  /** Returns the number of deleted messages. */
  async trim(ctx: OperationContext): Promise<number> {
    let deleted = 0;
    for (let partition = 0; partition < this.#layout.partitions; partition++) {
      const cutoffs = [this.#cutoffByTime(), await this.#cutoffBySize(partition, ctx)].filter(
        (cutoff) => cutoff !== null,
      );
      if (cutoffs.length === 0) continue;
      // Use the cutoff that deletes more.
      const cutoff = cutoffs.reduce((a, b) => (a > b ? a : b));
      for (let conflicts = 0; conflicts < MAX_CONFLICTS;) {
        const count = await this.#trimPage(partition, cutoff, ctx);
        if (count === 0) break;
        if (count === null) conflicts += 1;
        else deleted += count;
      }
    }
    await deleteUnusedChunks(this.#store, this.#layout, ctx);
    return deleted;
  }

  /** Returns the offset below which messages are older than `retainMs`, or null if that is not set. */
  #cutoffByTime(): ByteString | null {
    const { retainMs } = this.#retention;
    return retainMs === undefined ? null : stampOfTime(this.#store.clock.wallClock() - retainMs);
  }

  /** Returns the offset below which messages exceed `retainBytes`, or null if there is none. */
  async #cutoffBySize(partition: number, ctx: OperationContext): Promise<ByteString | null> {
    const { retainBytes } = this.#retention;
    if (retainBytes === undefined) return null;
    const blocks = this.#blocks[partition] as Block[];
    const share = retainBytes / this.#layout.partitions;
    for (;;) {
      const sizes = await this.#sizesAfter(partition, blocks.at(-1)?.lastOffset ?? BEGINNING, ctx);
      for (const [lastOffset, bytes] of sizes) {
        const last = blocks.at(-1);
        // A concurrent trim may have counted the message.
        if (last !== undefined && lastOffset <= last.lastOffset) continue;
        if (last === undefined || last.bytes >= share / BLOCKS) blocks.push({ lastOffset, bytes });
        else Object.assign(last, { lastOffset, bytes: last.bytes + bytes });
      }
      let bytes = blocks.reduce((sum, block) => sum + block.bytes, 0);
      while (blocks[0] !== undefined && bytes - blocks[0].bytes >= share) {
        const block = blocks.shift() as Block;
        bytes -= block.bytes;
        this.#sizeCutoffs[partition] = `${block.lastOffset}/`;
      }
      if (sizes.size < PAGE) return this.#sizeCutoffs[partition] ?? null;
    }
  }

  /** Returns the sizes of one page of messages, with their chunks, by offset and in order. */
  async #sizesAfter(partition: number, after: ByteString, ctx: OperationContext): Promise<Map<ByteString, number>> {
    const layout = this.#layout;
    const { key, rangeEnd } = layout.after(partition, after);
    const prefix = layout.allLarge(partition);
    const reads = {
      messages: getOp(key, { rangeEnd, limit: PAGE, keysOnly: true }),
      large: getOp(`${prefix}${after}/`, { rangeEnd: prefixEnd(prefix), limit: PAGE }),
    };
    const { messages, large } = await readNamed(this.#store, reads, ctx);
    const sizes = new Map(
      messages.kvs.map((kv) => [offsetOfMessage(layout, partition, kv.key), bytesOfMessage(layout, partition, kv.key)]),
    );
    for (const kv of large.kvs) {
      const offset = kv.key.slice(prefix.length);
      const bytes = sizes.get(offset);
      if (bytes === undefined || bytes > MAX_INLINE_BYTES) continue;
      // The message was published by an earlier release. All its chunks but the last are full.
      const lastChunk = getPrefixOp(layout.chunks(kv.value), { limit: 1, sortOrder: SortOrder.descend });
      const { count, kvs } = (await readNamed(this.#store, { lastChunk }, ctx)).lastChunk;
      if (kvs[0] !== undefined) sizes.set(offset, bytes + (count - 1) * CHUNK_BYTES + kvs[0].value.length);
    }
    return sizes;
  }

  /** Deletes up to one page of messages below the cutoff. Returns their number, or null after a conflict. */
  async #trimPage(partition: number, cutoff: ByteString, ctx: OperationContext): Promise<number | null> {
    const layout = this.#layout;
    const [log, large] = [layout.log(partition), layout.allLarge(partition)];
    const groups = layout.positions(partition);
    const reads = {
      messages: getOp(log, { rangeEnd: `${log}${cutoff}`, limit: PAGE, keysOnly: true }),
      positions: getPrefixOp(groups),
      large: getOp(large, { rangeEnd: `${large}${cutoff}`, limit: MAX_LARGE_PER_TXN }),
    };
    const { revision, ...found } = await readNamed(this.#store, reads, ctx);
    const [positions, largeMessages] = [found.positions.kvs, found.large.kvs];
    // Delete only what fits in one transaction. Unless `retainUndone` is false, also stop at the slowest group's
    // position.
    const ends = [
      ...(largeMessages.length === MAX_LARGE_PER_TXN
        ? [largeMessages.at(-1)?.key.slice(large.length) ?? BEGINNING]
        : []),
      ...(this.#retention.retainUndone === false ? [] : positions.map(({ value }) => value)),
    ];
    const expired = found.messages.kvs.map(({ key }) => offsetOfMessage(layout, partition, key));
    const offsets = expired.filter((offset) => ends.every((end) => offset <= end));
    const last = offsets.at(-1);
    if (last === undefined) {
      if (expired[0] !== undefined) await this.#warnIfUnused(partition, positions, expired[0], ctx);
      return 0;
    }
    const lagging = positions.filter(({ value }) => value < last);
    const losses = await this.#losses(partition, lagging, offsets, ctx);
    const deletedRange = layout.upTo(partition, last);
    const messageIds = new Map(largeMessages.map(({ key, value }) => [key.slice(large.length), value]));
    const chunked = offsets.filter((offset) => messageIds.has(offset));
    const withLetters = await offsetsWithLetters(this.#store, layout, partition, chunked, ctx);
    const chunkOps = chunked.map((offset) => {
      const messageId = messageIds.get(offset) as ByteString;
      const prefix = layout.chunks(messageId);
      return withLetters.has(offset)
        ? putOp(layout.kept(partition, offset), messageId)
        : deleteOp(prefix, prefixEnd(prefix));
    });
    const { succeeded } = await ctx.raceWrite("topic.trim", () =>
      this.#store.txn(
        {
          compare: [
            // A group that was created since the read may not have processed these messages.
            comparison(groups, { createRevision: revision + 1 }, "<", prefixEnd(groups)),
            ...comparePositionsAfter(groups, positions, lagging, previousOffset(last)),
            ...losses.map(({ condition }) => condition),
          ],
          success: [
            deleteOp(deletedRange.key, deletedRange.rangeEnd),
            deleteOp(large, `${large}${last}/`),
            ...chunkOps,
            ...losses.map(({ put }) => put),
            this.#setFloorOp(partition, last),
          ],
          failure: [],
        },
        ctx.callOptions(),
      ),
    );
    return succeeded ? offsets.length : null;
  }

  /** Warns if the slowest group has no members, and keeps the message at `offset` although it exceeds `retainBytes`. */
  async #warnIfUnused(
    partition: number,
    positions: readonly KeyValue[],
    offset: ByteString,
    ctx: OperationContext,
  ): Promise<void> {
    if (offset >= (this.#sizeCutoffs[partition] ?? BEGINNING)) return;
    const slowest = positions.reduce((a, b) => (b.value < a.value ? b : a));
    const group = this.#layout.group(this.#layout.groupOfPosition(partition, slowest.key));
    const { members } = await readNamed(this.#store, { members: getPrefixOp(group.members, { countOnly: true }) }, ctx);
    if (members.count > 0) return;
    logOf(this.#store.clock).warnOnce(
      `${this.#description} exceeds retainBytes because group ${JSON.stringify(textOfPart(group.encodedName))} has ` +
        "unprocessed messages and no members: start a member, drop() the group, or set retainUndone: false",
      "QUORATE_RETENTION_BLOCKED",
    );
  }

  /**
   * Returns an operation that sets the floor if the partition is now empty, so that publishers continue after `last`.
   */
  #setFloorOp(partition: number, last: ByteString): RequestOp {
    const { key, rangeEnd } = this.#layout.after(partition, last);
    const success = [putOp(this.#layout.floor(partition), last)];
    return { type: "txn", request: { compare: [isAbsent(key, rangeEnd)], success, failure: [] } };
  }

  /** Returns the guarded writes that add the deleted messages to each lagging group's loss count. */
  async #losses(
    partition: number,
    lagging: readonly KeyValue[],
    offsets: readonly ByteString[],
    ctx: OperationContext,
  ): Promise<readonly { readonly condition: Compare; readonly put: RequestOp }[]> {
    if (lagging.length === 0) return [];
    const layout = this.#layout;
    const keys = lagging.map(({ key }) => layout.group(layout.groupOfPosition(partition, key)).lost(partition));
    const found = await readKeys(this.#store, keys, ctx);
    return keys.map((key, at) => {
      const before = found.get(key);
      const position = lagging[at]?.value ?? BEGINNING;
      const count = offsets.filter((offset) => offset > position).length;
      const lost = {
        count: count + (before === undefined ? 0 : decodeLoss(before.value).count),
        upTo: offsets.at(-1) ?? BEGINNING,
      };
      return {
        condition: comparison(key, { modRevision: before?.modRevision ?? 0 }),
        put: putOp(key, encodeLoss(lost)),
      };
    });
  }
}

/**
 * Returns comparisons that hold while the groups that are not lagging are still past `offset`. If no group lags, a
 * single range comparison covers all groups.
 */
function comparePositionsAfter(
  groups: ByteString,
  positions: readonly KeyValue[],
  lagging: readonly KeyValue[],
  offset: ByteString,
): readonly Compare[] {
  if (positions.length === 0) return [];
  if (lagging.length === 0) return [comparison(groups, { value: offset }, ">", prefixEnd(groups))];
  const others = positions.filter((position) => !lagging.includes(position));
  return others.map(({ key }) => comparison(key, { value: offset }, ">"));
}
