/**
 * A consumer group. It receives every message of the topic and divides the messages among its members. Its position is
 * kept in the store, not by any member.
 */

import { clusterGeneration } from "../../client/connection/cluster-change.ts";
import type { CallOptions, ReadOptions } from "../../client/connection/store.ts";
import { outcomeUnknown } from "../../client/context/errors.ts";
import type { OperationContext } from "../../client/context/operation-context.ts";
import { refuseInReplay } from "../../client/context/replay-guard.ts";
import type { Encryption } from "../../client/kv/encryption.ts";
import type { KeyRange } from "../../client/kv/list-and-watch.ts";
import { getPrefixOp, readKeys, readNamed } from "../../client/kv/multi-read.ts";
import { comparison, deleteOp, getOp, prefixEnd, prefixRange, putOp } from "../../client/kv/requests.ts";
import { clusterContext } from "../../client/session/cluster-context.ts";
import { settleWrites, writeInOrder } from "../../client/session/ordered-writes.ts";
import type { SessionSource } from "../../client/session/session.ts";
import type { Destination } from "../../client/telemetry/attributes.ts";
import { tracedHandler } from "../../client/telemetry/tracing.ts";
import { checkOptions, invalidArgument, nested, pick, type Rule, type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { bytesOf } from "../../shared/wire/byte-string.ts";
import { type ByteString, type Compare, type RequestOp, SortOrder } from "../../shared/wire/kv.ts";
import type { TopicFrom, TopicGroupOptions, TopicLag } from "../api/topic-types.ts";
import { type BatchOptions, batchSettings } from "../handlers/batches/options.ts";
import type { HandlerState } from "../handlers/handler-state.ts";
import type { ForwardingSource } from "../queue/forwarding-source.ts";
import {
  BATCH_PROCESSING,
  type MessageBatchHandler,
  PROCESSING,
  Processor,
  type ProcessorOptions,
} from "../queue/processor.ts";
import { type GroupLayout, offsetOfMessage, type TopicLayout } from "./layout.ts";
import { BEGINNING, offsetBeforeTime, parseOffset, previousOffset } from "./offset.ts";
import { TOPIC_CONSUMER, TopicConsumer, type TopicConsumerOptions } from "./topic-consumer.ts";
import { TopicDeadLetters } from "./topic-dead-letters.ts";
import type { TopicMessage } from "./topic-message.ts";

export const position: Rule = is.objectOr(
  nested({
    time: is.objectOr(is.objectWith("a Date, or milliseconds of Unix time", "getTime"), is.duration),
    offset: is.string,
  }),
  is.matching(/^(?:earliest|latest)$/, '"earliest", "latest", { time } or { offset }'),
);

export const GROUP: Spec<TopicGroupOptions> = { from: position, attempts: is.countLimit };

/** Options of `TopicGroup.process`. */
export interface TopicProcessorOptions
  extends Omit<ProcessorOptions, "prefetch" | "pollMs" | "visibilityMs">,
    TopicConsumerOptions {}

export interface TopicGroupParts<T> {
  readonly sessions: SessionSource;
  readonly layout: TopicLayout;
  readonly group: GroupLayout;
  readonly destination: Destination;
  /** Describes the group in error messages. */
  readonly description: string;
  readonly handlers: HandlerState;
  readonly decode: (payload: ByteString) => T;
  /** See `EncryptionMark`. */
  readonly checkReadable?: ((payload: ByteString) => Promise<void> | undefined) | undefined;
  /** Encrypts the reasons of dead letters. */
  readonly encryption?: Encryption | undefined;
  /** Checks that the topic's stored partition count matches this client's, and stores it if the topic is new. */
  readonly ensurePartitionCount: (ctx: OperationContext) => Promise<void>;
  readonly updateMark: (ctx: OperationContext) => Promise<void>;
  readonly trimIfDue: () => void;
}

/** A consumer group. Each message of the topic is delivered to one member of every group. */
export class TopicGroup<T> {
  readonly name: string;
  readonly deadLetters: TopicDeadLetters<T>;
  readonly #parts: TopicGroupParts<T>;
  readonly #from: TopicFrom;
  readonly #attempts: number;
  /** The cluster generation in which the group is known to exist. */
  #createdIn = -1;

  /**
   * @internal Use `topic.group()`.
   * @throws QuorateError `INVALID_ARGUMENT`
   */
  constructor(name: string, parts: TopicGroupParts<T>, options: TopicGroupOptions = {}) {
    const { from = "earliest", attempts = 5 } = checkOptions("topic.group", options, GROUP);
    this.name = name;
    this.#parts = parts;
    this.#from = from;
    this.#attempts = attempts;
    checkFrom(from, parts.layout);
    this.deadLetters = new TopicDeadLetters(parts);
  }

  /** Joins the group with a consumer, for receiving messages singly or in batches and settling them explicitly. */
  consumer(options?: TopicConsumerOptions): TopicConsumer<T> {
    refuseInReplay(`a consumer of ${this.#parts.description}`);
    return this.#consumerFor(options);
  }

  #consumerFor(options: TopicConsumerOptions | undefined, batchCapacity?: number): TopicConsumer<T> {
    const { ensurePartitionCount: _, updateMark, ...parts } = this.#parts;
    const ensureGroup = (ctx: OperationContext): Promise<void> => {
      // Another client may have dropped the group.
      this.#createdIn = -1;
      return parts.encryption ? updateMark(ctx).then(() => this.#ensureGroup(ctx)) : this.#ensureGroup(ctx);
    };
    return new TopicConsumer({ ...parts, batchCapacity, attempts: this.#attempts, ensureGroup }, options);
  }

  /**
   * Joins the group and runs `handle` for each message. If `handle` returns, the message is acknowledged. If it throws,
   * the message is retried later, or dead-lettered after its last attempt.
   */
  process(
    handle: (message: TopicMessage<T>) => Promise<unknown>,
    options: TopicProcessorOptions = {},
  ): Processor<T, TopicMessage<T>> {
    is.callback(handle, "group.process", "handle");
    refuseInReplay(`a processor of ${this.#parts.description}`);
    options = checkOptions("group.process", options, { ...TOPIC_CONSUMER, ...PROCESSING });
    const consumer = this.consumer({
      prefetch: Math.max(1, 2 * (options.concurrency ?? 1)),
      ...pick(options, TOPIC_CONSUMER),
    });
    const traced = tracedHandler(this.#parts.destination, handle);
    const processor = new Processor<T, TopicMessage<T>>(this.#parts.sessions.store, consumer, traced, {
      ...options,
      attempts: this.#attempts,
    });
    return this.#parts.handlers.workers.track(processor, { handler: handle, consumer, replace: options.replace });
  }

  /**
   * Like `process`, but `handle` gets up to `size` messages, with at most one of each key. It can call `ack`, `fail` or
   * `snooze` on each. The rest are acknowledged when it returns. If `handle` throws, it is called again with each half
   * of the batch, until the message that causes the error is alone. Only that one uses an attempt.
   */
  processBatch(
    handle: MessageBatchHandler<TopicMessage<T>>,
    options: TopicBatchOptions = {},
  ): Processor<T, TopicMessage<T>> {
    is.callback(handle, "group.processBatch", "handle");
    refuseInReplay(`a processor of ${this.#parts.description}`);
    const { prefetch: _, ...fetching } = TOPIC_CONSUMER;
    options = checkOptions("group.processBatch", options, { ...fetching, ...BATCH_PROCESSING });
    const { sessions, description: source, destination } = this.#parts;
    const [client, attempts] = [sessions.store, this.#attempts];
    const settings = batchSettings(options, { source, clock: client.clock, attempts });
    const consumer = this.#consumerFor(pick(options, TOPIC_CONSUMER), settings.capacity);
    const processor = new Processor<T, TopicMessage<T>>(
      client,
      consumer,
      { handle, settings, destination },
      { ...options, attempts },
    );
    return this.#parts.handlers.workers.track(processor, { handler: handle, consumer, replace: options.replace });
  }

  /**
   * Creates the group if it does not exist, which fixes its start position according to `from`. Consumers do this
   * automatically.
   * @throws QuorateError `MISMATCH` if the topic has a different number of partitions
   */
  async create(options?: CallOptions): Promise<void> {
    options = checkOptions("group.create", options, is.CALL);
    using ctx = clusterContext(this.#parts.sessions.store, options);
    await settleWrites(this.#parts.sessions.store, ctx);
    await this.#ensureGroup(ctx);
  }

  /** Returns the number of messages that the group has not processed. */
  async lag(options?: ReadOptions): Promise<TopicLag> {
    options = checkOptions("group.lag", options, is.READ);
    const { sessions, layout, group } = this.#parts;
    const { store } = sessions;
    const offsets = await this.#positions(options);
    const reads = {
      partitions: offsets.map((offset, partition) => ({
        later: countOp(layout.after(partition, offset ?? BEGINNING)),
        done: countOp(prefixRange(group.allDone(partition))),
      })),
      dead: countOp(prefixRange(group.allDead)),
    };
    const found = await readNamed(store, reads, options);
    const partitions = found.partitions.map(({ later, done }) => Math.max(0, later.count - done.count));
    return {
      messages: partitions.reduce((sum, count) => sum + count, 0),
      partitions,
      dead: found.dead.count,
    };
  }

  /**
   * Moves the group's position backward, to replay messages, or forward. An offset moves only its own partition. Active
   * members lose the messages that they hold (`FENCED`) and resume from the new position.
   * @throws QuorateError `INVALID_ARGUMENT`
   */
  async seek(to: TopicFrom, options?: CallOptions): Promise<void> {
    options = checkOptions("group.seek", options, is.CALL);
    to = position(to, "group.seek", "to");
    checkFrom(to, this.#parts.layout);
    const { sessions, group } = this.#parts;
    using ctx = clusterContext(sessions.store, options);
    await this.#ensureGroup(ctx);
    const success = (await this.#resolveOffsets(to, ctx)).flatMap(([partition, offset]): readonly RequestOp[] => [
      putOp(group.position(partition), offset),
      deleteOp(group.claim(partition)),
      deleteOp(group.startedUpTo(partition)),
      ...[group.allDone(partition), group.allAttempts(partition)].map((prefix) => deleteOp(prefix, prefixEnd(prefix))),
    ]);
    // These writes are idempotent. An unknown outcome is reported to the caller, which can safely repeat the seek.
    for (let at = 0; at < success.length; at += MAX_OPS) {
      await writeInOrder(sessions.store, { success: success.slice(at, at + MAX_OPS) }, ctx).catch((error: unknown) => {
        // The earlier parts have been applied.
        throw at > 0 && ctx.isDone ? outcomeUnknown(this.#parts.description, error as Error) : error;
      });
    }
  }

  /** Deletes the group's position, acknowledgements and dead letters. Stop all its members first. */
  async drop(options?: CallOptions): Promise<void> {
    options = checkOptions("group.drop", options, is.CALL);
    const { sessions, layout, group } = this.#parts;
    const positions = Array.from({ length: layout.partitions }, (_, partition) => deleteOp(group.position(partition)));
    const success = [deleteOp(group.prefix, prefixEnd(group.prefix)), ...positions];
    // Also after an unknown outcome, the group may have to be created again.
    await writeInOrder(sessions.store, { success }, options).finally(() => (this.#createdIn = -1));
  }

  /** @internal For `relay`. */
  forwardingSource(): ForwardingSource {
    const { sessions, layout, group } = this.#parts;
    const options = { from: this.#from, attempts: Number.POSITIVE_INFINITY };
    return {
      store: sessions.store,
      prefix: layout.prefix,
      consumer: (prefetch) =>
        new TopicGroup(this.name, { ...this.#parts, decode: bytesOf, checkReadable: undefined }, options).consumer({
          prefetch,
        }),
      isEmpty: async (call) => {
        // Count replayed dead letters and unreported losses separately, because the lag includes neither.
        const pending = [...this.#mapPartitions((partition) => group.allReplays(partition)), group.allLost];
        const reads = { counts: pending.map((prefix) => countOp(prefixRange(prefix))) };
        const { counts } = await readNamed(sessions.store, reads, call);
        return counts.every(({ count }) => count === 0) && (await this.lag(call)).messages === 0;
      },
    };
  }

  async #ensureGroup(ctx: OperationContext): Promise<void> {
    if (this.#createdIn === clusterGeneration(this.#parts.sessions.store)) return;
    const { sessions, group, ensurePartitionCount } = this.#parts;
    await ensurePartitionCount(ctx);
    const known = await this.#positions(ctx.callOptions());
    const missing = known.flatMap((offset, partition) => (offset === null ? [partition] : []));
    if (missing.length > 0) {
      const offsets = new Map(await this.#resolveOffsets(this.#from, ctx));
      // Each partition has its own conditional put, so the first client to write a position decides where the group
      // starts.
      const success = missing.map((partition): RequestOp => {
        const key = group.position(partition);
        const compare: readonly Compare[] = [comparison(key, { createRevision: 0 })];
        const put = putOp(key, offsets.get(partition) ?? BEGINNING);
        return { type: "txn", request: { compare, success: [put], failure: [] } };
      });
      await ctx.raceWrite(this.#parts.description, () =>
        sessions.store.txn({ compare: [], success, failure: [] }, ctx.callOptions()),
      );
    }
    this.#createdIn = clusterGeneration(sessions.store);
  }

  async #positions(options?: ReadOptions): Promise<readonly (ByteString | null)[]> {
    const { sessions, group } = this.#parts;
    const keys = this.#mapPartitions((partition) => group.position(partition));
    const found = await readKeys(sessions.store, keys, options);
    return keys.map((key) => found.get(key)?.value ?? null);
  }

  /** Returns, for each partition that `from` affects, the offset just before the first message to deliver. */
  async #resolveOffsets(
    from: TopicFrom,
    ctx: OperationContext,
  ): Promise<readonly (readonly [partition: number, offset: ByteString])[]> {
    const { layout } = this.#parts;
    if (from === "earliest") return this.#mapPartitions((partition) => [partition, BEGINNING] as const);
    if (from === "latest") {
      const last = { limit: 1, keysOnly: true, sortOrder: SortOrder.descend };
      const reads = { ends: this.#mapPartitions((partition) => getPrefixOp(layout.log(partition), last)) };
      const { ends } = await readNamed(this.#parts.sessions.store, reads, ctx.callOptions());
      return ends.map(({ kvs: [kv] }, partition) => {
        return [partition, kv === undefined ? BEGINNING : offsetOfMessage(layout, partition, kv.key)] as const;
      });
    }
    if ("time" in from) {
      const offset = offsetBeforeTime(from.time);
      return this.#mapPartitions((partition) => [partition, offset] as const);
    }
    const { partition, partitionOffset } = parseOffset(from.offset, layout.partitions);
    return [[partition, previousOffset(partitionOffset)]];
  }

  #mapPartitions<R>(callback: (partition: number) => R): R[] {
    return Array.from({ length: this.#parts.layout.partitions }, (_, partition) => callback(partition));
  }
}

function countOp({ key, rangeEnd }: KeyRange): RequestOp {
  return getOp(key, { rangeEnd, countOnly: true });
}

/**
 * Maximum number of operations per seek transaction. It is a multiple of the five per partition, so each partition
 * moves atomically.
 */
const MAX_OPS = 100;

/** @throws QuorateError `INVALID_ARGUMENT` */
function checkFrom(from: TopicFrom, layout: TopicLayout): void {
  if (from === "earliest" || from === "latest") return;
  if (Object.keys(from).length !== 1)
    throw invalidArgument("a position in a topic needs exactly one of time and offset");
  if ("time" in from) offsetBeforeTime(from.time);
  else parseOffset(from.offset, layout.partitions);
}

/** Options of `TopicGroup.processBatch`. */
export interface TopicBatchOptions extends BatchOptions, Pick<TopicProcessorOptions, "retry" | "pollMs" | "onLost"> {}
