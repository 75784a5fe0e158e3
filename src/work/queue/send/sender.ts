/**
 * Writes messages to a queue. Sends from the same event-loop iteration share one transaction.
 *
 *     with an id:   if i/<id> is absent            ─▶ i/<id>, on a lease that covers `dedupeMs`
 *     with a key:   if the group has nothing later ─▶ k/<partition>/<key>/<sequence>.<message ID>
 *     delayed:                                     ─▶ d/<due>/<message ID>
 *     otherwise:                                   ─▶ m/<partition>/<priority>/<message ID>
 *
 * If the group has a later message, the write is retried with a higher sequence number. A large payload is first
 * written as chunks on the sender's lease, and the transaction detaches them from it.
 */

import type { CallOptions } from "../../../client/connection/store.ts";
import { allFinished } from "../../../client/context/all-finished.ts";
import { hasCode, type OperationContext, tryOnceIfZeroTimeout } from "../../../client/context/operation-context.ts";
import { keyPart } from "../../../client/kv/names.ts";
import type { OrderedIds } from "../../../client/kv/ordered-ids.ts";
import { getOp, isAbsent, putOp, rangeRequest } from "../../../client/kv/requests.ts";
import type { Admit, StagedPart, Staging } from "../../../client/kv/staging.ts";
import { type BatchGuard } from "../../../client/session/batch-guard.ts";
import { clusterContext } from "../../../client/session/cluster-context.ts";
import { isRefusal } from "../../../client/session/errors.ts";
import type { Session, SessionSource } from "../../../client/session/session.ts";
import { TtlLeases } from "../../../client/session/ttl-leases.ts";
import {
  type BatchedWrite,
  MAX_OPS_PER_WRITE,
  TxnBatcher,
  type WriteResult,
} from "../../../client/session/txn-batcher.ts";
import type { ByteString, RequestOp } from "../../../shared/wire/kv.ts";
import { type Chunks, isChunked, putChunks, splitPayload } from "../../storage/chunks.ts";
import { rejectDebounceInTransaction } from "../../storage/debounce.ts";
import { formatGuard, plaintextGuard } from "../../storage/format-version.ts";
import { hiddenPartition, type Layout, sequenceOf } from "../../storage/layout.ts";
import type { ReadyMessage } from "../eager/handoff-op.ts";
import { entryOf } from "../store/entry.ts";
import { encodeStored } from "../store/envelope.ts";
import {
  type ExtraOps,
  type MessageLocation,
  newMessage,
  type StagedExtras,
  stagedWriteOf,
} from "../store/new-message.ts";
import { checkedPriority, type OwnerSendOptions, type SendOptions, waitsForCapacity } from "../store/send-options.ts";
import { areSmall, type BulkMessage, bulkWriteOf } from "./bulk-send.ts";
import { Capacity } from "./capacity.ts";
import { type JointOps, JointSend } from "./joint-send.ts";
import type { SendState, Writer } from "./send-state.ts";

/** The result of sending a message. */
export interface Sent {
  readonly messageId: string;
  /** True if a message with this deduplication ID was already sent, so nothing was written. */
  readonly duplicate: boolean;
}

export interface SenderOptions {
  readonly state: SendState;
  /** The same sessions, once this handle's secrets are checked. */
  readonly checkedSessions?: SessionSource;
  readonly maxLength: number;
  readonly dedupeMs: number;
  readonly backlogPrefixes: readonly ByteString[];
}

/**
 * Longer than a sender's session TTL, so that a deduplication lease cannot expire while an unknown outcome is being
 * resolved.
 */
const DEDUPE_MARGIN_MS = 900_000;

/** Maximum total size of the payloads and headers in one batch of `sendInOrder`. */
const BATCH_BYTES = 700_000;

const NO_CHUNKS: Chunks = { count: 0, compare: [], detach: [], discard: async () => undefined };

export class Sender {
  readonly #layout: Layout;
  readonly #sessions: SessionSource;
  readonly #orderedIds: OrderedIds;
  readonly #state: SendState;
  readonly #writer: Writer;
  readonly #dedupeLeases: TtlLeases;
  readonly #dedupeMs: number;
  readonly #capacity: Capacity;
  readonly #plaintextGuard: BatchGuard;

  constructor(layout: Layout, sessions: SessionSource, description: string, options: SenderOptions) {
    this.#layout = layout;
    this.#plaintextGuard = plaintextGuard(layout);
    this.#sessions = options.checkedSessions ?? sessions;
    const { store } = sessions;
    const { state, maxLength, dedupeMs, backlogPrefixes } = options;
    this.#state = state;
    this.#capacity = state.capacities.get(
      `${maxLength}`,
      () => new Capacity(store, layout, [...layout.backlogPrefixes, ...backlogPrefixes], description, maxLength),
    );
    this.#writer = state.writer;
    this.#orderedIds = this.#writer.orderedIds;
    this.#dedupeMs = dedupeMs;
    this.#dedupeLeases = state.dedupeLeases.get(`${dedupeMs}`, () => new TtlLeases(store, dedupeMs, DEDUPE_MARGIN_MS));
  }

  /**
   * @param extraOps returns operations to commit in the same transaction
   * @param needsNoCapacity for example because `extraOps` deletes another message
   * @throws QuorateError `QUEUE_FULL`, `OUTCOME_UNKNOWN`
   */
  async send(
    payload: ByteString,
    options: OwnerSendOptions,
    ctx: OperationContext,
    extraOps: (location: MessageLocation) => ExtraOps = noExtraOps,
    needsNoCapacity = false,
  ): Promise<Sent> {
    const { priority, dedupeKey, groupKey } = this.#check(options);
    const part = needsNoCapacity ? undefined : options.part && this.#capacityOf(options.part);
    if (part !== undefined) await this.#capacity.reserveWith(part, ctx, waitsForCapacity(options));
    else if (!needsNoCapacity) await this.#capacity.reserve(ctx, waitsForCapacity(options));
    this.#writer.sending += 1;
    try {
      // Get the session only now, because it may expire while the sender waits for capacity.
      const batcher = this.#batcherFor(await this.#sessionFor(options.isPlaintext, ctx));
      return await this.#put({
        batcher,
        ctx,
        payload,
        options,
        priority,
        dedupeKey,
        groupKey,
        extraOps,
        laterMessages: [],
      });
    } finally {
      this.#writer.sending -= 1;
      if (!needsNoCapacity) this.#capacity.finishSend();
      part?.finishSend();
    }
  }

  /** Like concurrent calls of `send`. Returns for each message whether its comparisons held. */
  async sendBulk(messages: readonly BulkMessage[], call: CallOptions): Promise<boolean[]> {
    const { store } = this.#sessions;
    if (this.#capacity.isLimited || !areSmall(messages)) {
      const sendOne = async ({ payload, options, extraOps }: BulkMessage): Promise<boolean> => {
        using own = clusterContext(store, tryOnceIfZeroTimeout(call));
        return !(await this.send(payload, { ...options, ...call }, own, extraOps)).duplicate;
      };
      return await allFinished(messages.map(sendOne));
    }
    using ctx = clusterContext(store, tryOnceIfZeroTimeout(call));
    // This reserves nothing, but takes as long as in `send`, so that the messages do not overtake an earlier call.
    await this.#capacity.reserve(ctx, false);
    this.#writer.sending += messages.length;
    try {
      const batcher = this.#batcherFor(await this.#sessionFor(messages[0]?.options.isPlaintext, ctx));
      const at = store.clock.wallClock();
      const writes = messages.map((message) => this.#bulkWriteOf(message, at));
      ctx.throwIfDone();
      this.#writer.endsWithEagerStart = false;
      return (await allFinished(writes.map((write) => batcher.add(write, ctx)))).map(({ succeeded }) => succeeded);
    } finally {
      this.#writer.sending -= messages.length;
    }
  }

  /**
   * Sends as many of the first messages as fit in one atomic write, whatever `maxLength` is. They have no comparisons of
   * their own. Returns their number, or 0 if a comparison of `extraOps` failed.
   */
  async sendTogether(messages: Iterable<BulkMessage>, extraOps: JointOps): Promise<number> {
    const { store } = this.#sessions;
    using ctx = clusterContext(store);
    const joint = new JointSend();
    let isPlaintext: boolean | undefined;
    for (const message of messages) {
      if (isChunked(message.payload) && joint.count === 0) return await this.#sendAlone(message, extraOps(1), ctx);
      if (isChunked(message.payload) || !joint.add(this.#bulkWriteOf(message, store.clock.wallClock()))) break;
      isPlaintext ||= message.options.isPlaintext;
    }
    const { compare = [], success, wakeKeys = [] } = extraOps(joint.count);
    const request = { compare, success: [...joint.operations, ...success], failure: [] };
    const guard = isPlaintext ? this.#plaintextGuard : undefined;
    const write = { request, wakeKeys: [...joint.wakeKeys, ...wakeKeys], guard };
    this.#writer.sending += 1;
    try {
      const batcher = this.#batcherFor(await this.#sessionFor(isPlaintext, ctx));
      this.#writer.endsWithEagerStart = false;
      return (await batcher.add(write, ctx)).succeeded ? joint.count : 0;
    } finally {
      this.#writer.sending -= 1;
    }
  }

  async #sendAlone(message: BulkMessage, extra: ReturnType<JointOps>, ctx: OperationContext): Promise<number> {
    const { compare = [], success, wakeKeys = [] } = extra;
    const extraOps = (location: MessageLocation): ExtraOps => {
      const own = message.extraOps(location);
      return { ...own, compare, success: [...own.success, ...success, ...wakeKeys.map((key) => putOp(key, ""))] };
    };
    return (await this.send(message.payload, message.options, ctx, extraOps, true)).duplicate ? 0 : 1;
  }

  #bulkWriteOf({ payload, options, extraOps }: BulkMessage, at: number): BatchedWrite {
    const chosen = this.#choosePartition(options.affinity ?? null);
    const partition = options.isHidden === true ? hiddenPartition(chosen) : chosen;
    const location = { partition, priority: checkedPriority(options), messageId: this.#orderedIds.next() };
    const message = newMessage(location, payload, 0, options, at);
    const guard = options.isPlaintext ? this.#plaintextGuard : undefined;
    return bulkWriteOf(this.#sessions.store, this.#layout, message, extraOps(message.location), guard);
  }

  /**
   * Sends messages with one key in array order, and stops at the first failure. Concurrent sends could overtake each other
   * while they wait for chunks or capacity, or retry behind another client. So each batch is one atomic write, and the next
   * starts when it is stored.
   */
  async sendInOrder(
    payloads: readonly ByteString[],
    key: string,
    options: SendOptions,
    ctx: OperationContext,
  ): Promise<Sent[]> {
    const groupKey = keyPart(key, "a message's key");
    const common = {
      ctx,
      options,
      priority: checkedPriority(options),
      dedupeKey: null,
      groupKey,
      extraOps: noExtraOps,
    };
    // Estimate the size of a message's keys and headers. A UTF-16 code unit takes at most 3 bytes in UTF-8.
    const overhead = 3 * JSON.stringify([this.#layout.prefix, key, groupKey, options.headers]).length;
    const sent: Sent[] = [];
    while (sent.length < payloads.length) {
      const [payload = "", ...rest] = payloads.slice(sent.length, sent.length + MAX_OPS_PER_WRITE);
      await this.#capacity.reserve(ctx, waitsForCapacity(options));
      const laterMessages: BatchedMessage[] = [];
      let bytes = payload.length + overhead;
      for (const next of isChunked(payload) ? [] : rest) {
        bytes += next.length + overhead;
        if (isChunked(next) || bytes > BATCH_BYTES || !this.#capacity.tryReserve()) break;
        laterMessages.push({ payload: next, messageId: "" });
      }
      try {
        const batcher = this.#batcherFor(await this.#sessions.current(ctx.callOptions()));
        sent.push(await this.#put({ ...common, batcher, payload, laterMessages }));
        for (const { messageId } of laterMessages) sent.push({ messageId, duplicate: false });
      } finally {
        this.#capacity.finishSend(1 + laterMessages.length);
      }
    }
    return sent;
  }

  /**
   * Adds a message to a transaction, which writes it at its commit.
   * @param verify checks the queue's settings
   * @throws QuorateError `QUEUE_FULL`, `INVALID_ARGUMENT`
   */
  async stage(
    staging: Staging,
    payload: ByteString,
    options: OwnerSendOptions,
    verify: (ctx: OperationContext) => Promise<void>,
    extraOps: (location: MessageLocation) => ExtraOps = noExtraOps,
    extras?: StagedExtras,
  ): Promise<Sent> {
    rejectDebounceInTransaction(options);
    const { priority, dedupeKey, groupKey } = this.#check(options);
    const messageId = staging.messageId ?? this.#orderedIds.next();
    const partition = this.#choosePartition(groupKey ?? options.affinity ?? null);
    const chunks = splitPayload(payload);
    const at = this.#sessions.store.clock.wallClock();
    const message = newMessage({ partition, priority, messageId }, payload, chunks.length, options, at);
    extras ??= {
      uniqueKey: dedupeKey,
      puts: dedupeKey === null ? [] : [{ key: dedupeKey, value: messageId, keepMs: this.#dedupeMs }],
    };
    const write = stagedWriteOf(this.#layout, message, groupKey, chunks, extraOps(message.location), extras);
    const { part } = options;
    const admit: Admit = async (staged, ctx, added) => {
      await verify(ctx);
      if (options.isPlaintext) await ctx.race(this.#state.settings.verifyStagedPlaintext());
      if (this.#capacity.isLimited || part !== undefined) await staging.flush?.(ctx);
      await this.#capacity.check(staged, ctx, waitsForCapacity(options), added, staging.inbox);
    };
    const stagedPart: StagedPart | undefined = part && {
      prefix: part.prefix,
      admit: (staged, ctx, added) =>
        this.#capacityOf(part).check(staged, ctx, waitsForCapacity(options), added, staging.inbox),
    };
    const existing = await staging.add(write, this.#layout.prefix, options, admit, stagedPart);
    return {
      messageId: dedupeKey === null ? messageId : (existing ?? messageId),
      duplicate: existing !== null,
    };
  }

  #capacityOf({ prefix, description, maxLength }: NonNullable<OwnerSendOptions["part"]>): Capacity {
    const create = (): Capacity => new Capacity(this.#sessions.store, this.#layout, [prefix], description, maxLength);
    return this.#state.partCapacities.get(`${maxLength} ${prefix}`, create);
  }

  #check(options: SendOptions): Pick<PendingSend, "priority" | "dedupeKey" | "groupKey"> {
    const { key, id } = options;
    return {
      priority: checkedPriority(options),
      dedupeKey: id === undefined ? null : this.#layout.dedupeKey(keyPart(id, "a message's id")),
      groupKey: key === undefined ? null : keyPart(key, "a message's key"),
    };
  }

  async #put(send: PendingSend): Promise<Sent> {
    const { batcher, ctx, payload } = send;
    const messageId = this.#orderedIds.next();
    const verify = send.options.isPlaintext ? () => this.#state.settings.verifyPlaintext(ctx.callOptions()) : undefined;
    // A plain message reaches the batcher without another await, so that `sendBulk` cannot overtake it.
    const chunks = isChunked(payload)
      ? await putChunks(batcher.session, (n) => this.#layout.chunk(messageId, n), payload, ctx, verify)
      : NO_CHUNKS;
    try {
      return await this.#enqueue(send, messageId, chunks);
    } catch (error) {
      // If the message may have been written, its chunks must be kept.
      if (!hasCode(error, "OUTCOME_UNKNOWN")) void chunks.discard();
      throw error;
    }
  }

  async #enqueue(
    { batcher, ctx, payload, options, priority, dedupeKey, groupKey, extraOps, laterMessages }: PendingSend,
    messageId: ByteString,
    chunks: Chunks,
  ): Promise<Sent> {
    const chosen = this.#choosePartition(groupKey ?? options.affinity ?? null);
    const partition = options.isHidden === true ? hiddenPartition(chosen) : chosen;
    const at = this.#sessions.store.clock.wallClock();
    const { location, envelope, value } = newMessage(
      { partition, priority, messageId },
      payload,
      chunks.count,
      options,
      at,
    );
    const { dueMs = 0 } = location;
    const extra = extraOps(location);
    const guard = options.isPlaintext ? this.#plaintextGuard : undefined;
    let dedupeOps = dedupeKey === null ? [] : await this.#dedupeOps(dedupeKey, messageId, ctx);
    let onEagerStart = chunks.count === 0 ? extra.onEagerStart : undefined;
    for (let sequence = messageId; ; sequence = this.#orderedIds.next()) {
      const entry =
        extra.deferred === undefined
          ? entryOf(this.#layout, envelope, groupKey, sequence, messageId, dueMs)
          : { ...extra.deferred, compare: [], readLast: null, wakeHint: null };
      const compare = [
        ...(dedupeKey === null ? [] : [isAbsent(dedupeKey)]),
        ...entry.compare,
        ...chunks.compare,
        ...(extra.compare ?? []),
      ];
      const success = [putOp(entry.key, value), ...dedupeOps, ...chunks.detach, ...extra.success];
      for (const later of laterMessages) {
        later.messageId = this.#orderedIds.next();
        const laterEntry = entryOf(this.#layout, envelope, groupKey, later.messageId, later.messageId, dueMs);
        success.push(putOp(laterEntry.key, encodeStored({ envelope, payload: later.payload })));
      }
      const failure = [
        ...(dedupeKey === null ? [] : [getOp(dedupeKey)]),
        ...(entry.readLast === null ? [] : [entry.readLast]),
      ];
      ctx.throwIfDone();
      const { key, wakeKeys, wakeHint } = entry;
      const eager =
        onEagerStart !== undefined && wakeHint !== null
          ? this.#startEagerly({ partition, key, value }, extra.isAwaited === true, onEagerStart, (op) =>
              batcher.add({ request: { compare, success: [...success, op], failure }, guard }, ctx),
            )
          : null;
      this.#writer.endsWithEagerStart = eager !== null;
      let result: WriteResult;
      try {
        const write = {
          request: { compare, success, failure },
          guard,
          wakeKeys,
          wakeHint,
          onWithdrawn: chunks.discard,
        };
        result = await (eager ?? batcher.add(write, ctx));
      } catch (error) {
        if (eager !== null && isRefusal(error)) {
          onEagerStart = undefined;
          continue;
        }
        if (dedupeKey === null || !hasCode(error, "LEASE_NOT_FOUND")) throw error;
        this.#dedupeLeases.retire();
        dedupeOps = await this.#dedupeOps(dedupeKey, messageId, ctx);
        continue;
      }
      if (result.succeeded && result.responses !== null) extra.onResponses?.(result.responses);
      if (result.succeeded) extra.onWritten?.(result.revision);
      if (result.succeeded) return { messageId, duplicate: false };
      if (!(await this.#advancePastConflict(result, dedupeKey, entry.readLast))) {
        void chunks.discard();
        return { messageId: await this.#originalMessageId(result, dedupeKey), duplicate: true };
      }
    }
  }

  /** Calls `send` with an operation that claims the message for a waiting consumer of this client. Returns null if there is none. */
  #startEagerly(
    message: ReadyMessage,
    isAwaited: boolean,
    onClaim: NonNullable<ExtraOps["onEagerStart"]>,
    send: (op: RequestOp) => Promise<WriteResult>,
  ): Promise<WriteResult> | null {
    const { sending, batcher, endsWithEagerStart } = this.#writer;
    // Sends in flight commit first, so the claim's conditions see their wake-ups. They would miss those of the same batch.
    if (sending !== 1 && batcher !== null && batcher.writesWaiting > 0 && !endsWithEagerStart) return null;
    for (const consumer of this.#state.eagerConsumers) {
      const sent = isAwaited || consumer.takesAll ? consumer.trySend(message, send, onClaim, sending - 1) : null;
      if (sent !== null) return sent;
    }
    return null;
  }

  async #dedupeOps(dedupeKey: ByteString, messageId: ByteString, ctx: OperationContext): Promise<readonly RequestOp[]> {
    return [putOp(dedupeKey, messageId, await this.#dedupeLeases.lease(ctx))];
  }

  /**
   * Returns true if the write should be retried because it failed on its group's order, and not as a duplicate.
   * Advances `orderedIds` past the group's last sequence number.
   */
  async #advancePastConflict(
    result: WriteResult,
    dedupeKey: ByteString | null,
    readLast: RequestOp | null,
  ): Promise<boolean> {
    if (readLast?.type !== "range") return false;
    const { kvs } = await this.#sessions.store.range(readLast.request);
    const lastInGroup = kvs[0];
    if (lastInGroup !== undefined) this.#orderedIds.seen(sequenceOf(lastInGroup.key));
    if (dedupeKey === null) return true;
    return (await this.#originalMessageId(result, dedupeKey)) === "";
  }

  /** Returns the ID of the message that was already sent with this deduplication ID, or "" if there is none. */
  async #originalMessageId(result: WriteResult, dedupeKey: ByteString | null): Promise<string> {
    if (dedupeKey === null) return "";
    const response = result.responses?.[0];
    if (response?.type === "range") return response.result.kvs[0]?.value ?? "";
    return (await this.#sessions.store.range(rangeRequest(dedupeKey))).kvs[0]?.value ?? "";
  }

  #sessionFor(isPlaintext: boolean | undefined, ctx: OperationContext): Promise<Session> {
    const open = ctx.isDone ? null : this.#sessions.ifOpen?.();
    // An open session is awaited too, so that this send stays behind those that waited for it.
    const session = open ? Promise.resolve(open) : this.#sessions.current(ctx.callOptions());
    // Only task types: a queue has read its mark with its partition count.
    return isPlaintext && this.#layout.hasHidden ? this.#state.settings.beforePlainSend(session, ctx) : session;
  }

  #batcherFor(session: Session): TxnBatcher {
    session.store.preferLeader?.();
    if (this.#writer.batcher?.session !== session) {
      // Allow one transaction in flight, so that this client's messages are stored in send order.
      this.#writer.batcher = new TxnBatcher(
        this.#sessions.store,
        session,
        this.#layout.writers,
        1,
        formatGuard(this.#layout),
      );
    }
    return this.#writer.batcher;
  }

  #choosePartition(key: ByteString | null): number {
    if (key !== null) return this.#layout.partitionOf(key);
    this.#writer.nextPartition = (this.#writer.nextPartition + 1) % this.#layout.partitions;
    return this.#writer.nextPartition;
  }
}

/** A send in progress, with its validated options. */
interface PendingSend {
  readonly batcher: TxnBatcher;
  readonly ctx: OperationContext;
  readonly payload: ByteString;
  readonly options: OwnerSendOptions;
  readonly priority: number;
  readonly dedupeKey: ByteString | null;
  readonly groupKey: ByteString | null;
  readonly extraOps: (location: MessageLocation) => ExtraOps;
  readonly laterMessages: readonly BatchedMessage[];
}

/**
 * A message that is written after another in the same transaction. Each attempt to write assigns it a new message ID.
 */
interface BatchedMessage {
  readonly payload: ByteString;
  messageId: ByteString;
}

function noExtraOps(): ExtraOps {
  return { success: [] };
}
