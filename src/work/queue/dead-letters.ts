/**
 * Lists, replays and deletes a queue's dead letters: failed messages that are stored with the reason for the failure.
 */

import type { ReadOptions } from "../../client/connection/store.ts";
import { asTransfer } from "../../client/context/admission.ts";
import { OperationContext } from "../../client/context/operation-context.ts";
import { bytes } from "../../client/kv/codec.ts";
import type { Encryption } from "../../client/kv/encryption.ts";
import { keyPart } from "../../client/kv/names.ts";
import { OrderedIds } from "../../client/kv/ordered-ids.ts";
import { entries } from "../../client/kv/pages.ts";
import { deleteOp, isCreatedAt, prefixRange, putOp, rangeRequest } from "../../client/kv/requests.ts";
import { clusterContext } from "../../client/session/cluster-context.ts";
import type { SessionSource } from "../../client/session/session.ts";
import { TxnBatcher } from "../../client/session/txn-batcher.ts";
import { checkOptions, type Rule } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { byteString } from "../../shared/wire/byte-string.ts";
import type { ByteString, KeyValue, RangeRequest } from "../../shared/wire/kv.ts";
import { openReason } from "../encryption/message-encryption.ts";
import { BULK, type BulkOptions, changeKeys, commitAll } from "../storage/bulk.ts";
import { readChunks } from "../storage/chunks.ts";
import { formatGuard } from "../storage/format-version.ts";
import { type Layout, messageIdOf } from "../storage/layout.ts";
import { cleanupOps, entryOf } from "./store/entry.ts";
import { decodeStored, encodeStored } from "./store/envelope.ts";
import { advancePastConflict, conflictReads } from "./store/promotion.ts";
import { deletion } from "./store/purge.ts";
import { replayLetters } from "./store/replay.ts";

const letterId: Rule = is.matching(/^[ -~]*$/, "the messageId of a dead letter from list()");

/** A message that was rejected, could not be decoded, or used up its attempts. */
export interface DeadLetter<T> {
  /** The message ID, which `replay` and `drop` accept. */
  readonly messageId: string;
  readonly value: T | null;
  readonly reason: string;
  /** When the message was dead-lettered, in Unix milliseconds by the consumer's clock. */
  readonly at: number;
  readonly attempts: number;
  readonly id: string | null;
  readonly key: string | null;
}

/** A dead-letter queue: lists, replays and deletes messages that were rejected or used up their attempts. */
export class DeadLetters<T> {
  readonly #layout: Layout;
  readonly #sessions: SessionSource;
  readonly #decode: (payload: ByteString) => T;
  readonly #encryption: Encryption | undefined;

  /** @internal Use `queue.deadLetters`. */
  constructor(layout: Layout, sessions: SessionSource, decode: (payload: ByteString) => T, encryption?: Encryption) {
    this.#layout = layout;
    this.#sessions = sessions;
    this.#decode = decode;
    this.#encryption = encryption;
  }

  /** @internal A letter's key is this and its ID. */
  get prefix(): ByteString {
    return this.#layout.allDead;
  }

  /** Yields the dead letters, or those after the message ID `after`, oldest first. `value` is null if it cannot be decoded. */
  async *list(given: ReadOptions & { readonly after?: string } = {}): AsyncGenerator<DeadLetter<T>, void, undefined> {
    const { after = "", ...options } = checkOptions("deadLetters.list", given, { ...is.READ, after: letterId });
    const { store } = this.#sessions;
    const { allDead } = this.#layout;
    const range = { ...prefixRange(allDead), key: `${allDead}${after}\0` };
    for await (const { keyBytes } of entries(
      store,
      range,
      { prefix: "", codec: bytes },
      { ...options, keysOnly: true },
    )) {
      const { kvs } = await store.range(rangeRequest(byteString(keyBytes)), options);
      if (kvs[0] !== undefined) yield await this.#decodeLetter(kvs[0]);
    }
  }

  /**
   * Requeues a dead letter with its attempts reset. It is placed after the queued messages that have the same key.
   * Returns false if it was not found.
   */
  async replay(messageId: string): Promise<boolean> {
    letterId(messageId, "deadLetters.replay", "messageId");
    const { store } = this.#sessions;
    const key = this.#layout.dead(messageId);
    using ctx = clusterContext(store);
    const batcher = new TxnBatcher(
      store,
      await this.#sessions.current(ctx.callOptions()),
      this.#layout.writers,
      1,
      formatGuard(this.#layout),
    );
    const orderedIds = new OrderedIds(store);
    for (;;) {
      const kv = (await store.range(rangeRequest(key))).kvs[0];
      if (kv === undefined) return false;
      const { envelope, payload } = decodeStored(kv.key, kv.value);
      const { dead: _, ...replayedEnvelope } = envelope;
      const groupKey = replayedEnvelope.k === undefined ? null : keyPart(replayedEnvelope.k, "a message's key");
      const entry = entryOf(this.#layout, replayedEnvelope, groupKey, orderedIds.next(), messageId, 0);
      const result = await batcher.add(
        {
          request: {
            compare: [isCreatedAt(key, kv.createRevision), ...entry.compare],
            success: [deleteOp(key), putOp(entry.key, encodeStored({ envelope: replayedEnvelope, payload }))],
            failure: conflictReads(key, entry),
          },
          wakeKeys: entry.wakeKeys,
        },
        ctx,
      );
      if (result.succeeded) return true;
      advancePastConflict(result, orderedIds);
    }
  }

  /** Deletes a dead letter. Returns false if it was not found. */
  async drop(messageId: string): Promise<boolean> {
    letterId(messageId, "deadLetters.drop", "messageId");
    const { store } = this.#sessions;
    const key = this.#layout.dead(messageId);
    const kv = (await store.range(rangeRequest(key))).kvs[0];
    if (kv === undefined) return false;
    using ctx = clusterContext(store);
    const batcher = new TxnBatcher(
      store,
      await this.#sessions.current(ctx.callOptions()),
      this.#layout.writers,
      1,
      formatGuard(this.#layout),
    );
    const { envelope } = decodeStored(kv.key, kv.value);
    const { succeeded } = await batcher.add(
      {
        request: {
          compare: [isCreatedAt(key, kv.createRevision)],
          success: [deleteOp(key), ...cleanupOps(this.#layout, envelope, messageId)],
          failure: [],
        },
      },
      ctx,
    );
    return succeeded;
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
    const queue = { store, layout: this.#layout, orderedIds: new OrderedIds(store) };
    return await changeKeys(
      store,
      { prefix: this.#layout.allDead, limit, asOf },
      (kvs) => replayLetters(queue, kvs, ctx),
      ctx,
    );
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
    const drop = (kvs: readonly KeyValue[]): Promise<number> =>
      commitAll(
        store,
        kvs.map((kv) => deletion(this.#layout, kv)),
        ctx,
      );
    return await changeKeys(store, { prefix: this.#layout.allDead, limit, asOf }, drop, ctx);
  }

  readonly #read = async (request: RangeRequest): Promise<readonly KeyValue[]> =>
    (await this.#sessions.store.range(request, asTransfer())).kvs;

  async #decodeLetter(kv: KeyValue): Promise<DeadLetter<T>> {
    const messageId = messageIdOf(kv.key);
    const { envelope, payload } = decodeStored(kv.key, kv.value);
    const { dead = { reason: "", at: 0, attempts: 0 }, c: chunks = 0 } = envelope;
    let value: T | null;
    try {
      value = this.#decode(
        chunks === 0 ? payload : await readChunks(this.#read, this.#layout.chunks(messageId), chunks),
      );
    } catch {
      value = null;
    }
    const [reason, { attempts }] = [openReason(this.#encryption, dead.reason), dead];
    const { i: id = null, k: key = null } = envelope;
    return { messageId, value, reason, at: dead.at, attempts, id, key };
  }
}
