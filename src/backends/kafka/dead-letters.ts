/**
 * Manages a group's dead letters, which are the live keys of a compacted topic. Replayed letters go to a second topic
 * of the group.
 */

import { decodeBody } from "../../brokers/encoding.ts";
import type { CallOptions } from "../../client/connection/store.ts";
import type { OperationContext } from "../../client/context/operation-context.ts";
import { encryptionOf } from "../../client/kv/encryption.ts";
import { checkOptions } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import type { DeadLetterQueue } from "../../work/api/interfaces.ts";
import { openReason } from "../../work/encryption/message-encryption.ts";
import type { BulkOptions } from "../../work/storage/bulk.ts";
import { BULK } from "../../work/storage/bulk.ts";
import { describeTopic, EARLIEST, LATEST, listOffsets } from "./admin.ts";
import type { GroupContext } from "./context.ts";
import { parseOffset } from "./layout.ts";
import { offsetOfKey, readLetter } from "./letter.ts";
import { LetterIndex } from "./letter-index.ts";
import { withRecord } from "./message.ts";
import { NO_HEADERS, type StoredRecord } from "./records.ts";
import { scan } from "./scan.ts";
import type { KafkaDeadLetter } from "./types.ts";

/** Bounds the letters that `replayAll` and `purge` hold in memory. */
const BATCH = { letters: 500, bytes: 4 * 2 ** 20 };
/** An index older than this is rebuilt, because compaction may have removed tombstones that it has not read. */
const INDEX_MAX_AGE_MS = 3_600_000;

interface Index {
  readonly topicId: string | null;
  readonly createdAt: number;
  readonly letters: LetterIndex;
  start: number;
  end: number;
}

export class DeadLetters<T> implements DeadLetterQueue<KafkaDeadLetter<T>> {
  readonly #group: GroupContext<T>;
  #index: Index | null = null;
  readonly #removing = new Set<string>();

  constructor(group: GroupContext<T>) {
    this.#group = group;
  }

  async count(ctx: OperationContext): Promise<number> {
    return (await this.index(ctx)).size;
  }

  async index(ctx: OperationContext): Promise<LetterIndex> {
    return (await this.#refresh(ctx)).letters;
  }

  async *list(options?: CallOptions): AsyncGenerator<KafkaDeadLetter<T>, void, undefined> {
    using ctx = this.#group.cluster.context("deadLetters.list", checkOptions("deadLetters.list", options, is.CALL));
    const { letters, start, end } = await this.#refresh(ctx);
    for await (const record of this.#scan(start, end, ctx)) {
      const offset = letters.of(record)?.id;
      if (offset === undefined) continue;
      const { original, reason, attempts } = readLetter(record);
      const decoded = decodeBody(this.#group.codec, record.value);
      const value = "value" in decoded ? decoded.value : null;
      const letter = {
        offset,
        value,
        key: original.record.key?.toString() ?? null,
        reason: openReason(encryptionOf(this.#group.codec), reason),
        at: record.timestamp,
        attempts,
      };
      yield withRecord(letter, original.record);
    }
  }

  replay(offset: string): Promise<boolean> {
    return this.#remove("deadLetters.replay", offset, async (at, ctx) => {
      for await (const record of this.#scan(at, at + 1, ctx)) {
        await this.#group.producer(this.#group.replayTopic).send({ ...record, timestamp: Date.now() });
        return true;
      }
      return false;
    });
  }

  drop(offset: string): Promise<boolean> {
    return this.#remove("deadLetters.drop", offset);
  }

  replayAll(options?: BulkOptions): Promise<number> {
    return this.#removeAll("replayAll", options);
  }

  purge(options?: BulkOptions): Promise<number> {
    return this.#removeAll("purge", options);
  }

  /** Reads up to the topic's current end, so a message that fails again is not seen twice. */
  async #removeAll(action: "replayAll" | "purge", options?: BulkOptions): Promise<number> {
    const { limit = Infinity, ...call } = checkOptions(`deadLetters.${action}`, options, BULK);
    const group = this.#group;
    using ctx = group.cluster.context(`deadLetters.${action}`, call);
    const { letters, start, end } = await this.#refresh(ctx);
    const batch = new Map<string, StoredRecord>();
    let [removed, bytes] = [0, 0];
    const release = (): void => {
      for (const offset of batch.keys()) this.#removing.delete(offset);
      batch.clear();
      bytes = 0;
    };
    const remove = async (record: StoredRecord): Promise<void> => {
      if (action === "purge") return await this.#sendTombstone(String(record.key), ctx);
      await group.producer(group.replayTopic).send({ ...record, timestamp: Date.now() }, ctx);
      // A replayed letter is removed even if the caller has given up.
      await this.#sendTombstone(String(record.key));
    };
    const flush = async (): Promise<void> => {
      await ctx.raceWrite(`deadLetters.${action}`, () => Promise.all([...batch.values()].map(remove)));
      removed += batch.size;
      // A concurrent call skips these letters only once the index has their tombstones.
      await this.#refresh(ctx);
      release();
    };
    try {
      for await (const record of this.#scan(start, end, ctx)) {
        if (record.offset >= end || removed + batch.size === limit) break;
        const offset = letters.of(record)?.id;
        if (offset === undefined || this.#removing.has(offset)) continue;
        this.#removing.add(offset);
        batch.set(offset, record);
        bytes += record.value?.length ?? 0;
        if (batch.size === BATCH.letters || bytes >= BATCH.bytes) await flush();
      }
      if (batch.size > 0) await flush();
      return removed;
    } finally {
      release();
    }
  }

  async #sendTombstone(key: string, ctx?: OperationContext): Promise<void> {
    const tombstone = { key: Buffer.from(key), value: null, headers: NO_HEADERS, timestamp: Date.now() };
    await this.#group.producer(this.#group.deadTopic).send(tombstone, ctx);
  }

  async #remove(
    call: string,
    offset: string,
    copy?: (at: number, ctx: OperationContext) => Promise<boolean>,
  ): Promise<boolean> {
    parseOffset(typeof offset === "string" ? offsetOfKey(offset) : offset, call);
    if (this.#removing.has(offset)) return false;
    this.#removing.add(offset);
    try {
      using ctx = this.#group.cluster.context(call);
      const letter = (await this.#refresh(ctx)).letters.get(offset);
      if (letter === undefined || (await copy?.(letter.offset, ctx)) === false) return false;
      await this.#sendTombstone(letter.key);
      return true;
    } finally {
      this.#removing.delete(offset);
    }
  }

  async #refresh(ctx: OperationContext): Promise<Index> {
    const { cluster, deadTopic } = this.#group;
    const id = (await cluster.retry(ctx, () => describeTopic(cluster, deadTopic.name)))?.id ?? null;
    if (this.#index?.topicId !== id || Date.now() - this.#index.createdAt > INDEX_MAX_AGE_MS) {
      this.#index = { topicId: id, createdAt: Date.now(), letters: new LetterIndex(), start: 0, end: 0 };
    }
    const index = this.#index;
    if (id === null) return index;
    const [start = 0] = await cluster.retry(ctx, () => listOffsets(cluster, deadTopic.name, EARLIEST));
    const [end = 0] = await cluster.retry(ctx, () => listOffsets(cluster, deadTopic.name, LATEST));
    index.start = start;
    for await (const record of this.#scan(Math.max(start, index.end), end, ctx)) {
      // Skip records that a concurrent refresh has already indexed.
      if (record.offset < index.end) continue;
      index.end = record.offset + 1;
      index.letters.add(record);
    }
    return index;
  }

  #scan(start: number, end: number, ctx: OperationContext): AsyncGenerator<StoredRecord, void, undefined> {
    return scan(this.#group.cluster, this.#group.deadTopic.name, start, end, ctx);
  }
}
