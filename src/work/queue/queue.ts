/**
 * A durable queue. Each message is delivered at least once, to one consumer at a time, until it is acknowledged.
 *
 *     send ──▶ ready (or delayed, or in its message group) ──claim──▶ held ──ack──▶ deleted
 *                ▲                                                    │ └─reject, or no attempts left──▶ dead letter
 *                ├───────(retry, or the holder's session ends)────────┘                                       │
 *                └─────────────────────────────────────────replay─────────────────────────────────────────────┘
 *
 * Guarantees: after `send` succeeds, the message is kept until it is acknowledged or dead-lettered. Operations passed
 * to `ack` are committed at most once, and only by the message's holder. Messages with the same key are delivered one
 * at a time, in the order in which their sends completed. A deduplication ID is kept for at least `dedupeMs`.
 *
 * Not guaranteed: a handler may run more than once, because its consumer can crash before the acknowledgement. Messages
 * without a key are only roughly in send order. Concurrent sends from several clients can exceed `maxLength`. Delays
 * are only as accurate as the clients' clocks.
 *
 * Errors: `FENCED`, `QUEUE_FULL`, `OUTCOME_UNKNOWN`, `MISMATCH`, `MALFORMED` (`../checks/errors.ts`).
 */

import type { CallOptions, ReadOptions, Store } from "../../client/connection/store.ts";
import { type OperationContext, tryOnceIfZeroTimeout } from "../../client/context/operation-context.ts";
import { refuseInReplay } from "../../client/context/replay-guard.ts";
import { type Codec, encodeWith } from "../../client/kv/codec.ts";
import type { Encryption } from "../../client/kv/encryption.ts";
import { getPrefixOp, readNamed } from "../../client/kv/multi-read.ts";
import { describeNamed, namePrefix } from "../../client/kv/names.ts";
import { deleteOp, putOp, rangeRequest } from "../../client/kv/requests.ts";
import type { Staging } from "../../client/kv/staging.ts";
import { clusterContext } from "../../client/session/cluster-context.ts";
import { writeInOrder } from "../../client/session/ordered-writes.ts";
import { PartitionCount, type PartitionCountOptions } from "../../client/session/partition-count.ts";
import type { SessionSource } from "../../client/session/session.ts";
import type { Destination } from "../../client/telemetry/attributes.ts";
import { observeDepth } from "../../client/telemetry/meter.ts";
import { needsSendSpan, tracedHandler, traceSend } from "../../client/telemetry/tracing.ts";
import type { QuorateError } from "../../errors.ts";
import { badValue, checkOptions, pick } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import type { ByteString, RequestOp } from "../../shared/wire/kv.ts";
import { type MessageCapabilities, STORE_QUEUE } from "../api/capabilities.ts";
import type { MessageQueue } from "../api/interfaces.ts";
import { mismatch } from "../checks/errors.ts";
import { rawCodecOf } from "../encryption/message-encryption.ts";
import { batchSettings } from "../handlers/batches/options.ts";
import type { Registry } from "../handlers/earlier-clients.ts";
import { HandlerState } from "../handlers/handler-state.ts";
import { countWorkers, type WorkerInfo, workersOf } from "../handlers/worker-registry.ts";
import { rejectDebounceWithId } from "../storage/debounce.ts";
import { checkKeyLengths } from "../storage/key-lengths.ts";
import { Layout } from "../storage/layout.ts";
import { Consumer, type ConsumerOptions } from "./consumer.ts";
import { DeadLetters } from "./dead-letters.ts";
import { delayedPages } from "./delayed-pages.ts";
import { type ClaimOptions, CONSUMER, type ConsumerParts } from "./delivery/consumer-options.ts";
import type { Delivery } from "./delivery/delivery.ts";
import type { ForwardingSource } from "./forwarding-source.ts";
import {
  BATCH_PROCESSING,
  type BatchProcessorOptions,
  type MessageBatchHandler,
  PROCESSING,
  Processor,
  type ProcessorOptions,
} from "./processor.ts";
import { QUEUE, type QueueOptions } from "./queue-options.ts";
import type { QueueServices, QueueState } from "./queue-state.ts";
import type { BulkMessage } from "./send/bulk-send.ts";
import { sendDebounced } from "./send/debounced-send.ts";
import type { JointOps } from "./send/joint-send.ts";
import { Sender, type Sent } from "./send/sender.ts";
import { EncryptionMark } from "./store/encryption-mark.ts";
import type { ExtraOps, MessageLocation, StagedExtras } from "./store/new-message.ts";
import { purgeQueue, type QueuePurgeOptions } from "./store/purge.ts";
import { type OwnerSendOptions, SEND, type SendOptions } from "./store/send-options.ts";

export { QUEUE, type QueueOptions };

/** Settings of a feature that uses a queue internally. It must use the same number of partitions in every client. */
export interface QueueOwner {
  /** Replaces "queue" in keys and error messages. */
  readonly kind: string;
  /** The attempt after which the owner gives up on a message. */
  readonly lastAttempt: number;
  /** Returns the keys with which the owner encrypts parts of its messages. */
  readonly encryptionOf?: () => Encryption | undefined;
  readonly rulesOf?: ConsumerParts<unknown>["rulesOf"];
  /**
   * The key prefixes under which the owner keeps messages that it has not enqueued yet. They count towards `maxLength`.
   */
  readonly backlogPrefixes: readonly ByteString[];
  /** See `../storage/layout.ts`. */
  readonly hasHiddenPartitions?: boolean;
}

/** Message counts of a queue, by state. */
export interface QueueLength {
  /** Messages without a key that are ready or held by a consumer. */
  readonly ready: number;
  /** Messages in message groups, that is, sent with a key. */
  readonly grouped: number;
  readonly delayed: number;
  /** Messages and message groups that consumers hold. */
  readonly held: number;
  readonly dead: number;
}

/** Sends messages in a transaction. Returned by `tx.on(queue)`. */
export interface TransactionQueue<In> {
  /**
   * Sends a message if and only if the transaction commits.
   * @throws QuorateError `QUEUE_FULL`, `MISMATCH`; `INVALID_ARGUMENT`, also if the transaction would exceed a limit
   */
  send(value: In, options?: SendOptions): Promise<Sent>;
}

/** A durable message queue with at-least-once delivery. Unacknowledged messages are redelivered. */
export class Queue<In, Out = In> implements MessageQueue<In, Out> {
  readonly name: string;
  readonly capabilities: MessageCapabilities = STORE_QUEUE;
  /** @internal For features built on a queue. */
  readonly layout: Layout;
  /** @internal */
  readonly state: QueueState;
  readonly deadLetters: DeadLetters<Out>;
  readonly #destination: Destination;
  readonly #sessions: SessionSource;
  readonly #services: QueueServices;
  readonly #checkSecrets: (sessions: SessionSource) => Promise<void> | undefined;
  readonly #options: QueueOptions;
  readonly #mark: EncryptionMark<Out>;
  readonly #codec: Codec<In, Out>;
  readonly #sender: Sender;
  readonly #attempts: number;
  readonly #lastAttempt: number;
  readonly #rulesOf: QueueOwner["rulesOf"];
  readonly #description: string;
  /** Null for a queue with an owner, whose clients cannot choose a different partition count. */
  readonly #partitionCount: PartitionCount | null;

  /**
   * @internal Use `q.queue()`.
   * @throws QuorateError `INVALID_ARGUMENT`
   */
  constructor(
    services: QueueServices,
    name: string,
    codec: Codec<In, Out>,
    options: QueueOptions = {},
    owner?: QueueOwner,
  ) {
    options = checkOptions("queue", options, QUEUE);
    const { partitions = 16, maxLength = Number.POSITIVE_INFINITY, dedupeMs = 300_000 } = options;
    // The processor retries while the attempt is below the limit, so a fraction must allow one more delivery.
    const attempts = Math.ceil(options.attempts ?? 5);
    const { kind = "queue", lastAttempt = attempts, backlogPrefixes = [] } = owner ?? {};
    this.name = name;
    this.#destination = { system: "quorate", kind: "queue", name };
    this.#description = describeNamed(kind, name);
    const { sessions, writers } = services;
    this.#services = services;
    this.#sessions = sessions;
    this.#options = options;
    this.#codec = codec;
    this.#attempts = attempts;
    this.#lastAttempt = lastAttempt;
    this.#rulesOf = owner?.rulesOf;
    this.layout = new Layout(namePrefix(kind, name), partitions, owner?.hasHiddenPartitions);
    this.state = services.stateOf(this.layout);
    this.#mark = new EncryptionMark(sessions.store, this.state.settings, this.#description, codec);
    const { secrets } = this.state.settings;
    const encryptionOf = owner?.encryptionOf ?? (() => this.#mark.encryption);
    this.#checkSecrets = (source) => secrets.beforeUse(encryptionOf(), source);
    const checkedSessions = secrets.guard(writers, encryptionOf);
    this.#sender = new Sender(this.layout, writers, this.#description, {
      state: this.state,
      checkedSessions,
      maxLength,
      dedupeMs,
      backlogPrefixes,
    });
    this.#partitionCount =
      owner === undefined
        ? this.state.partitionCounts.get(
            `${partitions}`,
            () => new PartitionCount(sessions.store, this.#partitionCountOptions()),
          )
        : null;
    this.deadLetters = new DeadLetters(this.layout, checkedSessions, this.#mark.decode, this.#mark.encryption);
    if (owner === undefined) observeDepth(sessions.store, this.#destination, this);
  }

  #partitionCountOptions(): PartitionCountOptions {
    const { partitionCount, partitions } = this.layout;
    const mismatchError = (stored: string): QuorateError =>
      mismatch(
        `${this.#description} has ${stored} partitions, not ${partitions}: set partitions to ${stored} everywhere, or use another name`,
      );
    return { key: partitionCount, expected: partitions, mismatch: mismatchError, loadOthers: this.#mark.load };
  }

  /**
   * Sends a message.
   * @throws QuorateError `QUEUE_FULL`, `OUTCOME_UNKNOWN`, `INVALID_ARGUMENT`, `MISMATCH`
   */
  async send(value: In, options?: SendOptions): Promise<Sent> {
    options = checkOptions("queue.send", options, SEND);
    if (needsSendSpan(this.#destination)) {
      return await traceSend(this.#destination, options, (traced) => this.send(value, traced));
    }
    rejectDebounceWithId("queue.send", options);
    const payload = encodeWith(this.#codec, value);
    using ctx = clusterContext(this.#sessions.store, tryOnceIfZeroTimeout(options));
    const checking = this.#checkKeys(options, ctx);
    if (checking !== undefined) await checking;
    if (this.#partitionCount?.isVerified === false) await this.#partitionCount.verify(ctx);
    const own = { ...options, isPlaintext: this.#mark.isPlaintext(payload) };
    const marking = this.#mark.beforeWrite(own.isPlaintext, ctx);
    if (marking !== undefined) await marking;
    const { debounce } = options;
    if (debounce === undefined) return await this.#sender.send(payload, own, ctx).catch(this.#mark.onWriteError);
    const queue = {
      store: this.#sessions.store,
      layout: this.layout,
      debounces: this.state.debounces,
      sender: this.#sender,
    };
    return await sendDebounced(queue, payload, { ...own, debounce }, ctx).catch(this.#mark.onWriteError);
  }

  /**
   * Sends messages in batches, but not atomically. If `key` is set, the messages keep their array order, and none is
   * sent after a failure.
   */
  async sendAll(values: readonly In[], options?: SendOptions): Promise<readonly Sent[]> {
    values = is.listOf(is.anything)(values, "queue.sendAll", "values");
    options = checkOptions("queue.sendAll", options, SEND);
    if (needsSendSpan(this.#destination)) {
      return await traceSend(this.#destination, options, (traced) => this.sendAll(values, traced));
    }
    if (options.id !== undefined && values.length > 1) {
      throw badValue(
        options.id,
        "queue.sendAll",
        "id",
        "all messages but one would be dropped as duplicates; send() each with its own id",
      );
    }
    if (options.key === undefined || options.debounce !== undefined || values.length < 2) {
      return await Promise.all(values.map((value) => this.send(value, options)));
    }
    const payloads = values.map((value) => encodeWith(this.#codec, value));
    using ctx = clusterContext(this.#sessions.store, tryOnceIfZeroTimeout(options));
    const checking = this.#checkKeys(options, ctx);
    if (checking !== undefined) await checking;
    await this.#partitionCount?.verify(ctx);
    const own = { ...options, isPlaintext: payloads.some(this.#mark.isPlaintext) };
    const marking = this.#mark.beforeWrite(own.isPlaintext, ctx);
    if (marking !== undefined) await marking;
    return await this.#sender.sendInOrder(payloads, options.key, own, ctx).catch(this.#mark.onWriteError);
  }

  #checkKeys({ id, key, debounce }: SendOptions, call: OperationContext | CallOptions): Promise<void> | undefined {
    const keys = [{ id }, { key }, { "debounce key": debounce?.key }];
    return checkKeyLengths(this.#sessions.store, this.layout.prefix, keys, call);
  }

  /** @internal Like `send`, within the caller's context, and with additional operations in the same transaction. */
  sendWith(
    ctx: OperationContext,
    value: In,
    options: OwnerSendOptions,
    extraOps: (location: MessageLocation) => ExtraOps,
  ): Promise<Sent> {
    return this.#sender.send(encodeWith(this.#codec, value), options, ctx, extraOps, options.ignoresMaxLength);
  }

  /** Called by `tx.on(queue)`. Applications do not call it. */
  joinTransaction(stagingFor: (store: Store) => Staging): TransactionQueue<In> {
    const staging = stagingFor(this.#sessions.store);
    const send = async (value: In, options?: SendOptions): Promise<Sent> => {
      options = checkOptions("queue.send", options, SEND);
      if (needsSendSpan(this.#destination)) {
        return await traceSend(this.#destination, options, (traced) => send(value, traced));
      }
      const payload = encodeWith(this.#codec, value);
      const checking = this.#checkKeys(options, options);
      if (checking !== undefined) await checking;
      const isPlaintext = this.#mark.isPlaintext(payload);
      // An open SQL transaction must not wait for another connection.
      void this.#checkSecrets(this.#services.writers);
      return await this.#sender.stage(staging, payload, { ...options, isPlaintext }, async (ctx) => {
        await this.#partitionCount?.verify(ctx);
        await this.#mark.beforeWrite(isPlaintext, ctx);
      });
    };
    return { send: (value, options) => staging.run(() => send(value, options)) };
  }

  /** @internal Like `sendWith`, but adds the writes to a transaction. */
  stage(
    staging: Staging,
    value: In,
    options: SendOptions,
    extraOps?: (location: MessageLocation) => ExtraOps,
    extras?: StagedExtras,
  ): Promise<Sent> {
    const verify = async (ctx: OperationContext): Promise<void> => await this.#partitionCount?.verify(ctx);
    void this.#checkSecrets(this.#services.writers);
    return this.#sender.stage(staging, encodeWith(this.#codec, value), options, verify, extraOps, extras);
  }

  /** Creates a consumer, for receiving messages singly or in batches and settling them explicitly. */
  consumer(options?: ConsumerOptions): Consumer<Out> {
    refuseInReplay(`a consumer of ${this.#description}`);
    return this.consumerFor({}, options);
  }

  /** @internal See `Sender.sendBulk`. */
  sendBulk(messages: readonly BulkMessage[], call: CallOptions): Promise<boolean[]> {
    return this.#sender.sendBulk(messages, call);
  }

  /** @internal See `Sender.sendTogether`. */
  sendTogether(messages: Iterable<BulkMessage>, extraOps: JointOps): Promise<number> {
    return this.#sender.sendTogether(messages, extraOps);
  }

  /** @internal */
  get registry(): Registry {
    return { sessions: this.#sessions, layout: this.layout };
  }

  get #handlers(): HandlerState {
    this.state.handlers ??= new HandlerState(this.#sessions.store.clock, this.#description);
    return this.state.handlers;
  }

  /** @internal Creates a consumer for a processor or a task worker. */
  consumerFor(claiming: ClaimOptions, options?: ConsumerOptions): Consumer<Out> {
    const { layout } = this;
    const [attempts, lastAttempt] = [this.#attempts, this.#lastAttempt];
    const { decode, encryption, checkReadable } = this.#mark;
    const checkSettings = async (ctx: OperationContext): Promise<void> => {
      await this.#partitionCount?.verify(ctx);
      if (encryption !== undefined) await this.#mark.update(ctx);
      const checking = this.#checkSecrets(this.#sessions);
      if (checking !== undefined) await ctx.race(checking);
    };
    const parts = {
      sessions: this.#sessions,
      layout,
      description: this.#description,
      handlers: this.#handlers,
      decode,
      encryption,
      checkReadable,
      attempts,
      lastAttempt,
      ...claiming,
      rulesOf: this.#rulesOf,
      checkSettings,
    };
    this.#sessions.store.databaseServer?.inbox?.onConsumer();
    return new Consumer(parts, this.state.eagerConsumers, options);
  }

  /**
   * Runs `handle` for each message. If `handle` returns, the message is acknowledged. If it throws, the message is
   * retried later, or dead-lettered after its last attempt. The next handler starts before the acknowledgement is
   * confirmed.
   *
   * When over 10,000 keys wait for a retry or snooze in one consumer, it warns, and each further key occupies a
   * prefetch slot.
   */
  process(handle: (message: Delivery<Out>) => Promise<unknown>, options: ProcessorOptions = {}): Processor<Out> {
    is.callback(handle, "queue.process", "handle");
    refuseInReplay(`a processor of ${this.#description}`);
    options = checkOptions("queue.process", options, { ...CONSUMER, ...PROCESSING });
    const concurrency = options.concurrency ?? 1;
    const prefetch = Math.max(1, 2 * concurrency);
    const consumer = this.consumerFor({ concurrency }, { prefetch, ...pick(options, CONSUMER) });
    const traced = tracedHandler(this.#destination, handle);
    const processor = new Processor(this.#sessions.store, consumer, traced, { ...options, attempts: this.#attempts });
    return this.#handlers.workers.track(processor, {
      handler: handle,
      consumer,
      replace: options.replace,
      registry: this.registry,
    });
  }

  /**
   * Like `process`, but `handle` gets up to `size` messages, with at most one of each key. It can call `ack`, `fail` or
   * `snooze` on each. The rest are acknowledged when it returns. If `handle` throws, it is called again with each half
   * of the batch, until the message that causes the error is alone. Only that one uses an attempt.
   *
   * Messages that wait `visibilityMs` for the other half of their batch are redelivered without using an attempt.
   */
  processBatch(handle: MessageBatchHandler<Delivery<Out>>, options: BatchProcessorOptions = {}): Processor<Out> {
    is.callback(handle, "queue.processBatch", "handle");
    refuseInReplay(`a processor of ${this.#description}`);
    const { prefetch: _, ...fetching } = CONSUMER;
    options = checkOptions("queue.processBatch", options, { ...fetching, ...BATCH_PROCESSING });
    const [client, attempts] = [this.#sessions.store, this.#attempts];
    const settings = batchSettings(options, { source: this.#description, clock: client.clock, attempts });
    const { capacity } = settings;
    const consumer = this.consumerFor({ concurrency: capacity, batchCapacity: capacity }, pick(options, CONSUMER));
    const batching = { handle, settings, destination: this.#destination };
    const processor = new Processor<Out>(client, consumer, batching, { ...options, attempts });
    return this.#handlers.workers.track(processor, {
      handler: handle,
      consumer,
      replace: options.replace,
      registry: this.registry,
    });
  }

  /**
   * Stops delivery to all consumers in the cluster until `resume()`. Sends continue, running handlers finish, and
   * prefetched messages are released without using an attempt. Idempotent.
   */
  async pause(options?: CallOptions): Promise<void> {
    options = checkOptions("queue.pause", options, is.CALL);
    await writeInOrder(this.#sessions.store, { success: [putOp(this.layout.paused, "")] }, options);
  }

  /** Continues delivery after `pause()`. Idempotent. */
  async resume(options?: CallOptions): Promise<void> {
    options = checkOptions("queue.resume", options, is.CALL);
    await writeInOrder(this.#sessions.store, { success: [deleteOp(this.layout.paused)] }, options);
  }

  /** Returns whether any client has paused the queue. */
  async isPaused(options?: ReadOptions): Promise<boolean> {
    options = checkOptions("queue.isPaused", options, is.READ);
    return (await this.#sessions.store.range(rangeRequest(this.layout.paused), options)).count > 0;
  }

  /**
   * Returns the consumers that are receiving from this queue, in all processes.
   *
   * It needs read permission only on the queue's own keys, as does `workerCount`.
   */
  async workers(options?: CallOptions): Promise<WorkerInfo[]> {
    return await workersOf(this.#sessions.store, "queue", [this.name], checkOptions("queue.workers", options, is.CALL));
  }

  /** Counts the consumers that are receiving from this queue, in one request. */
  async workerCount(options?: CallOptions): Promise<number> {
    return await countWorkers(this.#sessions.store, this.layout, checkOptions("queue.workerCount", options, is.CALL));
  }

  /**
   * Deletes the ready and delayed messages, and returns their number. Messages that a consumer holds, and dead letters,
   * are kept. Not atomic. Deduplication IDs are kept too. A message sent during the call may or may not be deleted.
   * Unknown options are rejected, as by the bulk calls of `deadLetters`.
   *
   * A message with a `key` counts as ready while it waits for a retry, so it is deleted too.
   */
  purge(options?: QueuePurgeOptions): Promise<number> {
    return purgeQueue(this.#sessions.store, this.layout, options);
  }

  /** Returns the same queue, with the same settings, without its codec. */
  raw(): Queue<Uint8Array> {
    return this.#rawWith(this.#options);
  }

  #rawWith(options: QueueOptions): Queue<Uint8Array> {
    const codec = rawCodecOf(this.#codec, this.#description);
    return new Queue(this.#services, this.name, codec, options);
  }

  /** @internal Returns this queue as a source of messages for `relay`. */
  forwardingSource(): ForwardingSource {
    const { store } = this.#sessions;
    const options = { ...this.#options, attempts: Number.POSITIVE_INFINITY };
    return {
      store,
      prefix: this.layout.prefix,
      consumer: (prefetch) => this.#rawWith(options).consumer({ prefetch }),
      isEmpty: async (call) => {
        const { ready, grouped, delayed } = await this.boundedLength(1, call);
        return ready + grouped + delayed === 0;
      },
      delayed: (pageSize, call) => delayedPages(store, this.layout, pageSize, call),
    };
  }

  /** Counts the messages in each state. */
  async length(options?: ReadOptions): Promise<QueueLength> {
    return await this.boundedLength(Number.POSITIVE_INFINITY, checkOptions("queue.length", options, is.READ));
  }

  /** @internal Like `length`, but the store may stop counting ready, grouped and delayed messages at `maxCount` each. */
  async boundedLength(maxCount: number, options: ReadOptions): Promise<QueueLength> {
    const count = (kind: string, bound = {}): RequestOp =>
      getPrefixOp(`${this.layout.prefix}${kind}`, { countOnly: true, ...bound });
    const reads = {
      ready: count("m/", { maxCount }),
      grouped: count("k/", { maxCount }),
      delayed: count("d/", { maxCount }),
      held: count("c/"),
      dead: count("x/"),
    };
    const { ready, grouped, delayed, held, dead } = await readNamed(this.#sessions.store, reads, options);
    return { ready: ready.count, grouped: grouped.count, delayed: delayed.count, held: held.count, dead: dead.count };
  }
}
