/**
 * Appends messages to partitions. A client's publishes in one event-loop iteration are batched into one write per
 * partition:
 *
 *     if   the partition has no key at or after the batch's first offset,
 *          and its floor (set when retention empties it) is unchanged
 *     then put all messages at increasing offsets
 *     else retry with higher offsets
 *
 * Offsets therefore increase in commit order, regardless of the publishers' clocks. A client has at most one write in
 * flight per partition, which preserves the order of its messages.
 */

import { BatchCaller, type Caller, stillWanted, WithdrawnError } from "../../client/context/caller.ts";
import { hasCode, type OperationContext } from "../../client/context/operation-context.ts";
import { opsOf, resultsOf } from "../../client/kv/multi-read.ts";
import { identifier, keyPart } from "../../client/kv/names.ts";
import { OrderedIds, STAMP_LENGTH } from "../../client/kv/ordered-ids.ts";
import { comparison, getOp, isAbsent, prefixEnd, putOp } from "../../client/kv/requests.ts";
import type { BatchGuard } from "../../client/session/batch-guard.ts";
import { outcomeUnknown } from "../../client/session/errors.ts";
import type { Session, SessionSource } from "../../client/session/session.ts";
import { TxnBatcher, type WriteResult, withdraw } from "../../client/session/txn-batcher.ts";
import { MISPLACED, type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { currentTrace } from "../../shared/tracing/context.ts";
import type { InTrace } from "../../shared/tracing/in-trace.ts";
import type { ByteString, RequestOp } from "../../shared/wire/kv.ts";
import type { Published, PublishOptions } from "../api/topic-types.ts";
import { chunksLost } from "../checks/errors.ts";
import { messageHeaders } from "../checks/option-rules.ts";
import type { StoredSettings } from "../queue/store/stored-settings.ts";
import { type Chunks, isChunked, putChunks } from "../storage/chunks.ts";
import { plaintextGuard } from "../storage/format-version.ts";
import type { TopicLayout } from "./layout.ts";
import { formatOffset } from "./offset.ts";
import { encodeRecord, type TopicEnvelope } from "./record.ts";

export const PUBLISH: Spec<PublishOptions> = {
  ...is.CALL,
  key: identifier,
  headers: messageHeaders,
  [MISPLACED]: {
    ttl: "set retainMs in q.topic()",
    delay: "topics have no delayed messages; use queue.send() with delayMs",
    jobid: "topics do not deduplicate; use queue.send() with id",
  },
};

interface MarkedOptions extends PublishOptions {
  /** Whether the encryption mark refuses the message. */
  readonly isPlaintext: boolean;
}

interface Outgoing {
  readonly inTrace: InTrace;
  readonly value: ByteString;
  /** The size of the value and the chunks. */
  readonly bytes: number;
  readonly isPlaintext: boolean;
  readonly messageId: ByteString;
  readonly chunks: Chunks;
  readonly session: Session;
  readonly caller: Caller;
  readonly resolve: (published: Published) => void;
  readonly reject: (error: unknown) => void;
}

interface PartitionState {
  readonly waiting: Outgoing[];
  isInFlight: boolean;
  /** Last known modification revision of the partition's floor key, or 0 if the key does not exist. */
  floorRevision: number;
}

/** Maximum number of messages per write. Keeps a write within the operation limit of `TxnBatcher`. */
const MAX_BATCH_MESSAGES = 48;
const MAX_BATCH_BYTES = 700_000;

export class Publisher {
  readonly #layout: TopicLayout;
  readonly #sessions: SessionSource;
  readonly #settings: StoredSettings;
  readonly #orderedIds: OrderedIds;
  readonly #partitionStates: readonly PartitionState[];
  readonly #plaintextGuard: BatchGuard;
  #batcher: TxnBatcher | null = null;
  #isFlushScheduled = false;
  /** The partition for messages without a key. It changes only at each flush, so that such messages share one write. */
  #partition: number;

  constructor(layout: TopicLayout, sessions: SessionSource, settings: StoredSettings) {
    this.#layout = layout;
    this.#settings = settings;
    this.#plaintextGuard = plaintextGuard(layout);
    this.#sessions = sessions;
    this.#orderedIds = new OrderedIds(sessions.store);
    this.#partitionStates = Array.from({ length: layout.partitions }, () => ({
      waiting: [],
      isInFlight: false,
      floorRevision: 0,
    }));
    this.#partition = sessions.store.random.uint32() % layout.partitions;
  }

  /** @throws QuorateError `OUTCOME_UNKNOWN`, `INVALID_ARGUMENT` */
  async publish(payload: ByteString, options: MarkedOptions, ctx: OperationContext): Promise<Published> {
    const { key, headers, isPlaintext } = options;
    const partition = key === undefined ? this.#partition : this.#layout.partitionOf(keyPart(key, "a message's key"));
    const session = await this.#sessions.current(ctx.callOptions());
    const messageId = this.#orderedIds.next();
    const verify = isPlaintext ? () => this.#settings.verifyPlaintext(ctx.callOptions()) : undefined;
    const chunks = await putChunks(session, (at) => this.#layout.chunk(messageId, at), payload, ctx, verify);
    const envelope: TopicEnvelope = {
      ...(key === undefined ? {} : { k: key }),
      ...(headers === undefined ? {} : { h: headers }),
      ...(chunks.count === 0 ? {} : { c: chunks.count, t: messageId }),
    };
    const value = encodeRecord(envelope, chunks.count === 0 ? payload : "");
    const { promise, resolve, reject } = Promise.withResolvers<Published>();
    const bytes = value.length + (chunks.count === 0 ? 0 : payload.length);
    const inTrace = currentTrace();
    const outgoing: Outgoing = {
      value,
      bytes,
      isPlaintext,
      messageId,
      chunks,
      session,
      caller: ctx,
      inTrace,
      resolve,
      reject,
    };
    const { waiting } = this.#partitionStates[partition] as PartitionState;
    waiting.push(outgoing);
    ctx.onEnd((reason) => reject(withdraw(waiting, outgoing) ? reason : outcomeUnknown("a message", reason)));
    this.#scheduleFlush();
    try {
      return await promise;
    } catch (error) {
      // If the outcome is unknown, the message may have been stored, so its chunks must be kept.
      if (!hasCode(error, "OUTCOME_UNKNOWN")) void chunks.discard();
      throw error;
    }
  }

  /**
   * Publishes to one partition in array order. Waits for each chunked message before it continues, because later
   * messages could otherwise overtake it while its chunks are being written.
   */
  async publishInOrder(
    payloads: readonly ByteString[],
    options: MarkedOptions,
    ctx: OperationContext,
  ): Promise<Published[]> {
    const runs: Published[][] = [];
    let run: Promise<Published>[] = [];
    for (const payload of payloads) {
      run.push(this.publish(payload, options, ctx));
      if (!isChunked(payload)) continue;
      runs.push(await Promise.all(run));
      run = [];
    }
    return [...runs.flat(), ...(await Promise.all(run))];
  }

  #scheduleFlush(): void {
    if (this.#isFlushScheduled) return;
    this.#isFlushScheduled = true;
    this.#sessions.store.clock.afterEvent(() => {
      this.#isFlushScheduled = false;
      this.#partition = (this.#partition + 1) % this.#layout.partitions;
      for (const [partition, state] of this.#partitionStates.entries()) {
        if (state.waiting.length > 0 && !state.isInFlight) void this.#run(partition, state);
      }
    });
  }

  async #run(partition: number, state: PartitionState): Promise<void> {
    state.isInFlight = true;
    try {
      for (let batch = takeBatch(state); batch[0] !== undefined; batch = takeBatch(state)) {
        try {
          await batch[0].inTrace(() => this.#put(partition, state, batch));
        } catch (error) {
          if (error instanceof WithdrawnError) state.waiting.unshift(...stillWanted(batch, drop));
          else for (const { reject } of batch) reject(error);
        }
      }
    } finally {
      state.isInFlight = false;
    }
  }

  async #put(partition: number, state: PartitionState, batch: readonly Outgoing[]): Promise<void> {
    const [{ session, isPlaintext }] = batch as [Outgoing];
    const batcher = this.#batcherFor(session);
    const log = this.#layout.log(partition);
    const end = prefixEnd(log);
    const floor = this.#layout.floor(partition);
    for (;;) {
      const offsets = batch.map(() => this.#orderedIds.nextStamp());
      const from = `${log}${offsets[0]}`;
      const last = getOp(from, { rangeEnd: end, limit: 1, sortOrder: 2, keysOnly: true });
      const floorUnchanged = comparison(floor, { modRevision: state.floorRevision });
      const compare = [isAbsent(from, end), floorUnchanged, ...batch.flatMap(({ chunks }) => chunks.compare)];
      const conflictReads = { last, floor: getOp(floor) };
      const success = batch.flatMap((message, at) => this.#ops(partition, offsets[at] ?? "", message));
      const result = await batcher.add({
        request: { compare, success, failure: opsOf(conflictReads) },
        wakeKeys: [this.#layout.wake(partition)],
        guard: isPlaintext ? this.#plaintextGuard : undefined,
        caller: new BatchCaller(batch),
      });
      if (result.succeeded) {
        for (const [at, { resolve }] of batch.entries())
          resolve({ offset: formatOffset(partition, offsets[at] ?? "") });
        return;
      }
      if (!(await this.#resolveConflict(batcher, result, conflictReads, state, log.length))) throw chunksLost();
    }
  }

  #ops(partition: number, offset: ByteString, { value, bytes, chunks, messageId }: Outgoing): readonly RequestOp[] {
    const put = putOp(this.#layout.message(partition, offset, bytes), value);
    if (chunks.count === 0) return [put];
    return [put, putOp(this.#layout.large(partition, offset), messageId), ...chunks.detach];
  }

  /**
   * After a failed comparison, advances the offset generator past the partition's last offset and its floor. Returns
   * true if the write should be retried, or false if it failed for another reason (its chunks were lost).
   */
  async #resolveConflict(
    batcher: TxnBatcher,
    result: WriteResult,
    conflictReads: { readonly last: RequestOp; readonly floor: RequestOp },
    state: PartitionState,
    prefixLength: number,
  ): Promise<boolean> {
    const responses = result.responses ?? (await batcher.readAll(opsOf(conflictReads)));
    const found = resultsOf(conflictReads, responses);
    const [last] = found.last.kvs;
    if (last !== undefined) this.#orderedIds.seen(last.key.slice(prefixLength, prefixLength + STAMP_LENGTH));
    const [floor] = found.floor.kvs;
    const hasFloorChanged = (floor?.modRevision ?? 0) !== state.floorRevision;
    if (hasFloorChanged) {
      // A floor key that existed earlier can be absent after a restore, or if the topic was deleted.
      if (floor !== undefined) this.#orderedIds.seen(floor.value);
      state.floorRevision = floor?.modRevision ?? 0;
    }
    // If the response was lost, the conflicting message may have been deleted before the read above, so retry as well.
    return last !== undefined || hasFloorChanged || result.responses === null;
  }

  #batcherFor(session: Session): TxnBatcher {
    if (this.#batcher?.session !== session) {
      this.#batcher = new TxnBatcher(this.#sessions.store, session, this.#layout.writers);
    }
    return this.#batcher;
  }
}

function drop({ chunks, reject }: Outgoing, reason: unknown): void {
  void chunks.discard();
  reject(reason);
}

/**
 * Removes and returns the next batch. All its messages belong to one session, and a chunked message is a batch of its
 * own.
 */
function takeBatch(state: PartitionState): readonly Outgoing[] {
  const batch: Outgoing[] = [];
  let bytes = 0;
  for (let next = state.waiting[0]; next !== undefined; next = state.waiting[0]) {
    const [first] = batch;
    const isAlone =
      (first?.chunks.count ?? 0) > 0 ||
      next.chunks.count > 0 ||
      first?.session !== next.session ||
      first.isPlaintext !== next.isPlaintext;
    if (
      first !== undefined &&
      (isAlone || batch.length === MAX_BATCH_MESSAGES || bytes + next.value.length > MAX_BATCH_BYTES)
    ) {
      break;
    }
    state.waiting.shift();
    batch.push(next);
    bytes += next.value.length;
  }
  return batch;
}
