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

import type { ByteString, Compare, KeyValue, RequestOp, ResponseOp } from "../../../shared/wire/kv.ts";
import type { Store } from "../../connection/store.ts";
import type { OperationContext } from "../../context/operation-context.ts";
import { stampOfTime } from "../../kv/ordered-ids.ts";
import { comparison, deleteOp, getOp, isAbsent, prefixEnd, putOp, rangeAt, rangeRequest } from "../../kv/requests.ts";
import { bytesOfMessage, offsetOfMessage, type TopicLayout } from "./layout.ts";
import { BEGINNING, previousOffset } from "./offset.ts";
import { decodeLoss, encodeLoss } from "./retention-loss.ts";

/** A topic's retention policy. By default, all messages are retained. */
export interface Retention {
  /** Minimum time for which messages are retained, in ms, unless `retainBytes` deletes them earlier. */
  readonly retainMs?: number;
  /**
   * Minimum number of message bytes to retain, divided among the partitions. `retainMs` can delete messages earlier.
   * About 1,000 more messages per partition can remain.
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
/** Maximum number of chunked messages deleted per transaction. */
const MAX_LARGE_PER_TXN = 20;

interface Block {
  readonly lastOffset: ByteString;
  readonly bytes: number;
}

export class Trimmer {
  readonly #store: Store;
  readonly #layout: TopicLayout;
  readonly #retention: Retention;
  /**
   * For each partition, the sizes of the ranges already scanned. Messages are immutable, so they are scanned only once.
   */
  readonly #blocks: readonly Block[][];
  /**
   * For each partition, the offset below which messages exceed `retainBytes`. It is remembered because a lagging group
   * can delay the deletion.
   */
  readonly #sizeCutoffs: (ByteString | null)[];

  constructor(store: Store, layout: TopicLayout, retention: Retention) {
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
      for (;;) {
        const count = await this.#trimPage(partition, cutoff, ctx);
        if (count === 0) break;
        deleted += count;
      }
    }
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
    const layout = this.#layout;
    const blocks = this.#blocks[partition] as Block[];
    for (;;) {
      const { key, rangeEnd } = layout.after(partition, blocks.at(-1)?.lastOffset ?? BEGINNING);
      const { kvs } = await ctx.race(
        this.#store.range(rangeRequest(key, { rangeEnd, limit: PAGE, keysOnly: true }), ctx.callOptions()),
      );
      const last = kvs.at(-1);
      if (last === undefined) break;
      const bytes = kvs.reduce((sum, kv) => sum + bytesOfMessage(layout, partition, kv.key), 0);
      blocks.push({ lastOffset: offsetOfMessage(layout, partition, last.key), bytes });
      if (kvs.length < PAGE) break;
    }
    let bytes = blocks.reduce((sum, block) => sum + block.bytes, 0);
    const bytesToRetain = retainBytes / layout.partitions;
    while (blocks[0] !== undefined && bytes - blocks[0].bytes >= bytesToRetain) {
      const block = blocks.shift() as Block;
      bytes -= block.bytes;
      this.#sizeCutoffs[partition] = `${block.lastOffset}/`;
    }
    return this.#sizeCutoffs[partition] ?? null;
  }

  /** Deletes up to one page of messages below the cutoff. Returns the number of deleted messages. */
  async #trimPage(partition: number, cutoff: ByteString, ctx: OperationContext): Promise<number> {
    const layout = this.#layout;
    const [log, large] = [layout.log(partition), layout.allLarge(partition)];
    const groups = layout.positions(partition);
    const { responses: found, revision } = await this.#read(ctx, [
      getOp(log, { rangeEnd: `${log}${cutoff}`, limit: PAGE, keysOnly: true }),
      getOp(groups, { rangeEnd: prefixEnd(groups) }),
      getOp(large, { rangeEnd: `${large}${cutoff}`, limit: MAX_LARGE_PER_TXN }),
    ]);
    const positions = rangeAt(found, 1).kvs;
    const largeMessages = rangeAt(found, 2).kvs;
    // Delete only what fits in one transaction. Unless `retainUndone` is false, also stop at the slowest group's
    // position.
    const ends = [
      ...(largeMessages.length === MAX_LARGE_PER_TXN
        ? [largeMessages.at(-1)?.key.slice(large.length) ?? BEGINNING]
        : []),
      ...(this.#retention.retainUndone === false ? [] : positions.map(({ value }) => value)),
    ];
    const offsets = rangeAt(found, 0)
      .kvs.map(({ key }) => offsetOfMessage(layout, partition, key))
      .filter((offset) => ends.every((end) => offset <= end));
    const last = offsets.at(-1);
    if (last === undefined) return 0;
    const lagging = positions.filter(({ value }) => value < last);
    const losses = await this.#losses(partition, lagging, offsets, ctx);
    const deletedRange = layout.upTo(partition, last);
    const chunks = largeMessages
      .filter(({ key }) => key.slice(large.length) <= last)
      .map(({ value }) => layout.chunks(value));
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
            ...chunks.map((prefix) => deleteOp(prefix, prefixEnd(prefix))),
            ...losses.map(({ put }) => put),
            this.#setFloorOp(partition, last),
          ],
          failure: [],
        },
        ctx.callOptions(),
      ),
    );
    return succeeded ? offsets.length : 0;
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
    const { responses: found } = await this.#read(
      ctx,
      keys.map((key) => getOp(key)),
    );
    return keys.map((key, at) => {
      const [before] = rangeAt(found, at).kvs;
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

  async #read(
    ctx: OperationContext,
    success: readonly RequestOp[],
  ): Promise<{ readonly responses: readonly ResponseOp[]; readonly revision: number }> {
    const { responses, header } = await ctx.race(
      this.#store.txn({ compare: [], success, failure: [] }, ctx.callOptions()),
    );
    return { responses, revision: header.revision };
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
