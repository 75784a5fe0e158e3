/**
 * A consumer group's dead-letter queue. Dead letters keep their failure reason, and can be listed, replayed or deleted.
 */

import type { ReadOptions } from "../../client/connection/store.ts";
import { asTransfer } from "../../client/context/admission.ts";
import { OperationContext } from "../../client/context/operation-context.ts";
import { bytes } from "../../client/kv/codec.ts";
import type { Encryption } from "../../client/kv/encryption.ts";
import { entries } from "../../client/kv/pages.ts";
import { deleteOp, isCreatedAt, prefixRange, putOp, rangeRequest } from "../../client/kv/requests.ts";
import { clusterContext } from "../../client/session/cluster-context.ts";
import type { SessionSource } from "../../client/session/session.ts";
import { TxnBatcher } from "../../client/session/txn-batcher.ts";
import { checkOptions } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { byteString } from "../../shared/wire/byte-string.ts";
import type { ByteString, KeyValue, RangeRequest } from "../../shared/wire/kv.ts";
import type { TopicDeadLetter } from "../api/topic-types.ts";
import { openReason } from "../encryption/message-encryption.ts";
import {
  BULK,
  type BulkOptions,
  batchesOf,
  type ConditionalWrite,
  changeKeys,
  commitAll,
  readValues,
} from "../storage/bulk.ts";
import { readChunks } from "../storage/chunks.ts";
import type { GroupLayout, TopicLayout } from "./layout.ts";
import { parseOffset } from "./offset.ts";
import { decodeRecord, encodeRecord } from "./record.ts";

/** Keeps a response of the largest inline messages under 4 MiB. */
const LETTERS_PER_READ = 48;

/** Lists, replays and deletes a consumer group's dead letters. Each group has its own dead-letter queue. */
export class TopicDeadLetters<T> {
  readonly #sessions: SessionSource;
  readonly #layout: TopicLayout;
  readonly #group: GroupLayout;
  readonly #decode: (payload: ByteString) => T;
  readonly #encryption: Encryption | undefined;

  /** @internal Use `TopicGroup.deadLetters`. */
  constructor({
    sessions,
    layout,
    group,
    decode,
    encryption,
  }: {
    readonly sessions: SessionSource;
    readonly layout: TopicLayout;
    readonly group: GroupLayout;
    readonly decode: (payload: ByteString) => T;
    readonly encryption?: Encryption | undefined;
  }) {
    this.#sessions = sessions;
    this.#layout = layout;
    this.#group = group;
    this.#decode = decode;
    this.#encryption = encryption;
  }

  /** @internal A letter's key is this and its ID. */
  get prefix(): ByteString {
    return this.#group.allDead;
  }

  /** Yields the dead letters, or those after the offset `after`, ordered by partition and then by offset. */
  async *list(
    listOptions: ReadOptions & { readonly after?: string } = {},
  ): AsyncGenerator<TopicDeadLetter<T>, void, undefined> {
    const { after = "", ...options } = checkOptions("deadLetters.list", listOptions, { ...is.READ, after: is.string });
    const { store } = this.#sessions;
    const { allDead } = this.#group;
    const range = { ...prefixRange(allDead), key: `${allDead}${after}\0` };
    const names = entries(store, range, { prefix: "", codec: bytes }, { ...options, keysOnly: true });
    for await (const { keyBytes } of names) {
      const { kvs } = await store.range(rangeRequest(byteString(keyBytes)), options);
      if (kvs[0] !== undefined) yield await this.#toDeadLetter(kvs[0]);
    }
  }

  /** Redelivers a dead letter to the group, ahead of undelivered messages. Returns false if it was not found. */
  async replay(offset: string): Promise<boolean> {
    return await this.#remove(offset, (kv) => this.#replaying(kv));
  }

  /** Deletes a dead letter. Returns false if it was not found. */
  async drop(offset: string): Promise<boolean> {
    return await this.#remove(offset, dropping);
  }

  /**
   * Replays all dead letters as `replay` does, and returns their number. A message that fails again during the call is not
   * replayed twice. Not atomic.
   */
  async replayAll(options?: BulkOptions): Promise<number> {
    return await this.replayAllAsOf(undefined, options);
  }

  /** @internal Like `replayAll`, for the letters that existed at a revision. */
  async replayAllAsOf(asOf: number | undefined, options?: BulkOptions): Promise<number> {
    const { limit = Number.POSITIVE_INFINITY, ...call } = checkOptions("deadLetters.replayAll", options, BULK);
    const { store } = this.#sessions;
    using ctx = new OperationContext(store.clock, call);
    const replay = async (listed: readonly KeyValue[]): Promise<number> => {
      let replayed = 0;
      for (const batch of batchesOf(listed, LETTERS_PER_READ)) {
        const letters = await readValues(store, batch, ctx);
        replayed += await commitAll(
          store,
          letters.map((kv) => this.#replaying(kv)),
          ctx,
        );
      }
      return replayed;
    };
    return await changeKeys(store, { prefix: this.#group.allDead, limit, asOf }, replay, ctx);
  }

  /** Deletes all dead letters, and returns their number. Not atomic. */
  async purge(options?: BulkOptions): Promise<number> {
    return await this.purgeAsOf(undefined, options);
  }

  /** @internal Like `purge`, for the letters that existed at a revision. */
  async purgeAsOf(asOf: number | undefined, options?: BulkOptions): Promise<number> {
    const { limit = Number.POSITIVE_INFINITY, ...call } = checkOptions("deadLetters.purge", options, BULK);
    const { store } = this.#sessions;
    using ctx = new OperationContext(store.clock, call);
    const drop = (kvs: readonly KeyValue[]): Promise<number> => commitAll(store, kvs.map(dropping), ctx);
    return await changeKeys(store, { prefix: this.#group.allDead, limit, asOf }, drop, ctx);
  }

  #replaying(kv: KeyValue): ConditionalWrite {
    const offset = kv.key.slice(this.#group.allDead.length);
    const { partition, partitionOffset } = parseOffset(offset, this.#layout.partitions);
    const { envelope, payload } = decodeRecord(kv.key, kv.value);
    const { dead: _, ...original } = envelope;
    const { request } = dropping(kv);
    const success = [
      ...request.success,
      putOp(this.#group.replay(partition, partitionOffset), encodeRecord(original, payload)),
      deleteOp(this.#group.attempts(partition, partitionOffset)),
    ];
    return { request: { ...request, success }, wakeKeys: [this.#layout.wake(partition)] };
  }

  async #remove(offset: string, writeOf: (kv: KeyValue) => ConditionalWrite): Promise<boolean> {
    const { store } = this.#sessions;
    const { partition, partitionOffset } = parseOffset(offset, this.#layout.partitions);
    const kv = (await store.range(rangeRequest(this.#group.dead(partition, partitionOffset)))).kvs[0];
    if (kv === undefined) return false;
    using ctx = clusterContext(store);
    const batcher = new TxnBatcher(store, await this.#sessions.current(ctx.callOptions()), this.#group.writers, 1);
    return (await batcher.add(writeOf(kv), ctx)).succeeded;
  }

  readonly #read = async (request: RangeRequest): Promise<readonly KeyValue[]> =>
    (await this.#sessions.store.range(request, asTransfer())).kvs;

  async #toDeadLetter(kv: KeyValue): Promise<TopicDeadLetter<T>> {
    const offset = kv.key.slice(this.#group.allDead.length);
    const { envelope, payload } = decodeRecord(kv.key, kv.value);
    const { dead = { reason: "", at: 0, attempts: 0 }, c: chunks = 0, t: messageId = "", k: key = null } = envelope;
    let value: T | null;
    try {
      value = this.#decode(
        chunks === 0 ? payload : await readChunks(this.#read, this.#layout.chunks(messageId), chunks),
      );
    } catch {
      value = null;
    }
    return {
      offset,
      value,
      key,
      reason: openReason(this.#encryption, dead.reason),
      at: dead.at,
      attempts: dead.attempts,
    };
  }
}

function dropping({ key, createRevision }: KeyValue): ConditionalWrite {
  return { request: { compare: [isCreatedAt(key, createRevision)], success: [deleteOp(key)], failure: [] } };
}
