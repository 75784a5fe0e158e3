/**
 * A durable topic. Each published message is delivered to one member of every consumer group.
 *
 *     publish ──▶ partition of its key ──▶ group "billing": member a │ member b      each group stores its position
 *                                     └──▶ group "search":  member c
 *
 * A topic is partitioned because a total order would make all publishers contend for the end of one log, and would let
 * only one member of a group work at a time. Messages with the same key go to the same partition. `partitions: 1` gives
 * a single ordered log.
 *
 * Guarantees: an acknowledged publish is delivered to every existing group, unless retention deletes the message first.
 * Messages with the same key are delivered one at a time, in the order in which their publishes were acknowledged. Only
 * the owner of a partition can acknowledge its messages. A group is notified if retention deletes messages that it has
 * not processed.
 *
 * Not guaranteed: that a handler runs only once; any order between messages with different keys; that publish times are
 * more accurate than the publishers' clocks, although they never decrease within a partition.
 *
 * Errors: `FENCED`, `MESSAGES_LOST`, `MISMATCH`, `OUTCOME_UNKNOWN` (see `../checks/errors.ts`).
 */

import type { CallOptions } from "../../client/connection/store.ts";
import type { OperationContext } from "../../client/context/operation-context.ts";
import { type Codec, encodeWith } from "../../client/kv/codec.ts";
import { describeNamed, identifier, keyPart, namePrefix, textOfPart } from "../../client/kv/names.ts";
import { prefixRange, rangeRequest } from "../../client/kv/requests.ts";
import { clusterContext } from "../../client/session/cluster-context.ts";
import { PartitionCount, type PartitionCountOptions } from "../../client/session/partition-count.ts";
import type { SessionSource } from "../../client/session/session.ts";
import type { Destination } from "../../client/telemetry/attributes.ts";
import { needsSendSpan, traceSend } from "../../client/telemetry/tracing.ts";
import { checkOptions, type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { type MessageCapabilities, STORE_TOPIC } from "../api/capabilities.ts";
import type { MessageTopic } from "../api/interfaces.ts";
import type { Published, PublishOptions, TopicGroupOptions } from "../api/topic-types.ts";
import { mismatch } from "../checks/errors.ts";
import { rawCodecOf } from "../encryption/message-encryption.ts";
import { HandlerState } from "../handlers/handler-state.ts";
import { warnIfLasting } from "../handlers/retried-errors.ts";
import type { ForwardingSource } from "../queue/forwarding-source.ts";
import { EncryptionMark } from "../queue/store/encryption-mark.ts";
import { checkKeyLengths } from "../storage/key-lengths.ts";
import { TopicLayout } from "./layout.ts";
import { PUBLISH, Publisher } from "./publisher.ts";
import { type Retention, Trimmer } from "./retention.ts";
import { TopicGroup } from "./topic-group.ts";
import type { RetentionState, TopicServices, TopicState } from "./topic-state.ts";

/** Topic settings. Use the same values in every client of the topic. */
export interface TopicOptions extends Retention {
  /** Number of ordered partitions, 1 to 32; default 8. Fixed by the first client that uses the topic. */
  readonly partitions?: number;
  /** Interval at which publishers and consumers apply retention, in ms; default 10 s. */
  readonly trimMs?: number;
}

export const TOPIC: Spec<TopicOptions> = {
  partitions: is.integer(1, 32),
  trimMs: is.positiveLimit,
  retainMs: is.positiveLimit,
  retainBytes: is.positiveLimit,
  retainUndone: is.boolean,
};

/** A durable publish/subscribe topic. Every consumer group receives every message. */
export class Topic<In, Out = In> implements MessageTopic<In, Out> {
  readonly name: string;
  readonly capabilities: MessageCapabilities = STORE_TOPIC;
  readonly #destination: Destination;
  readonly #options: TopicOptions;
  readonly #services: TopicServices;
  readonly #state: TopicState;
  readonly #sessions: SessionSource;
  readonly #writers: SessionSource;
  readonly #mark: EncryptionMark<Out>;
  readonly #codec: Codec<In, Out>;
  readonly #layout: TopicLayout;
  readonly #publisher: Publisher;
  readonly #retentionState: RetentionState;
  readonly #trimMs: number;
  readonly #description: string;
  readonly #partitionCount: PartitionCount;

  /**
   * @internal Use `q.topic()`.
   * @throws QuorateError `INVALID_ARGUMENT`
   */
  constructor(services: TopicServices, name: string, codec: Codec<In, Out>, options: TopicOptions = {}) {
    options = checkOptions("topic", options, TOPIC);
    const { partitions = 8, trimMs = 10_000 } = options;
    this.name = name;
    this.#destination = { system: "quorate", kind: "topic", name };
    this.#description = describeNamed("topic", name);
    const { sessions, writers } = services;
    this.#services = services;
    this.#sessions = sessions;
    this.#writers = writers;
    this.#options = options;
    this.#codec = codec;
    this.#layout = new TopicLayout(namePrefix("topic", name), partitions);
    this.#state = services.stateOf(this.#layout);
    const { settings, publishers, partitionCounts } = this.#state;
    this.#mark = new EncryptionMark(sessions.store, settings, this.#description, codec);
    this.#publisher = publishers.get(`${partitions}`, () => new Publisher(this.#layout, writers, settings));
    const retention = [partitions, options.retainMs, options.retainBytes, options.retainUndone].join();
    this.#retentionState = this.#state.retention.get(retention, () => ({
      trimmer: new Trimmer(sessions.store, this.#layout, options, this.#description),
      startedAt: Number.NEGATIVE_INFINITY,
    }));
    this.#trimMs = trimMs;
    const count: PartitionCountOptions = {
      key: this.#layout.partitionCount,
      loadOthers: this.#mark.load,
      expected: partitions,
      mismatch: (found) =>
        mismatch(
          `${this.#description} has ${found} partitions, not ${partitions}: use the same number in every client`,
        ),
    };
    this.#partitionCount = partitionCounts.get(`${partitions}`, () => new PartitionCount(sessions.store, count));
  }

  /**
   * Publishes a message.
   * @throws QuorateError `OUTCOME_UNKNOWN`, `MISMATCH`, `INVALID_ARGUMENT`
   */
  async publish(value: In, options?: PublishOptions): Promise<Published> {
    options = checkOptions("topic.publish", options, PUBLISH);
    if (needsSendSpan(this.#destination)) {
      return await traceSend(this.#destination, options, (traced) => this.publish(value, traced));
    }
    const payload = encodeWith(this.#codec, value);
    using ctx = clusterContext(this.#sessions.store, options);
    if (!this.#partitionCount.isVerified) await this.#verify(ctx);
    const checking = this.#checkSecrets(this.#writers, ctx);
    if (checking !== undefined) await checking;
    const own = { ...options, isPlaintext: this.#mark.isPlaintext(payload) };
    const marking = this.#mark.beforeWrite(own.isPlaintext, ctx);
    if (marking !== undefined) await marking;
    const published = await this.#publisher.publish(payload, own, ctx).catch(this.#mark.onWriteError);
    this.#trimIfDue();
    return published;
  }

  /** Publishes messages in batches. Not atomic. With a `key`, or a single partition, they keep array order. */
  async publishAll(values: readonly In[], options?: PublishOptions): Promise<readonly Published[]> {
    values = is.listOf(is.anything)(values, "topic.publishAll", "values");
    options = checkOptions("topic.publishAll", options, PUBLISH);
    if (needsSendSpan(this.#destination)) {
      return await traceSend(this.#destination, options, (traced) => this.publishAll(values, traced));
    }
    if (values.length < 2 || (options.key === undefined && this.#layout.partitions > 1)) {
      return await Promise.all(values.map((value) => this.publish(value, options)));
    }
    const payloads = values.map((value) => encodeWith(this.#codec, value));
    using ctx = clusterContext(this.#sessions.store, options);
    if (!this.#partitionCount.isVerified) await this.#verify(ctx);
    const checking = this.#checkSecrets(this.#writers, ctx);
    if (checking !== undefined) await checking;
    const own = { ...options, isPlaintext: payloads.some(this.#mark.isPlaintext) };
    const marking = this.#mark.beforeWrite(own.isPlaintext, ctx);
    if (marking !== undefined) await marking;
    const published = await this.#publisher.publishInOrder(payloads, own, ctx).catch(this.#mark.onWriteError);
    this.#trimIfDue();
    return published;
  }

  #checkSecrets(sessions: SessionSource, ctx: OperationContext): Promise<void> | undefined {
    const { encryption } = this.#mark;
    const checking = encryption && this.#state.settings.secrets.beforeUse(encryption, sessions);
    return checking && ctx.race(checking);
  }

  /** Returns a consumer group. It is created when its first member joins, or by `create()`. */
  group(name: string, options?: TopicGroupOptions): TopicGroup<Out> {
    identifier(name, "topic.group", "name");
    const layout = this.#layout;
    const description = `${describeNamed("group", name)} of ${this.#description}`;
    return new TopicGroup(
      name,
      {
        sessions: this.#sessions,
        layout,
        group: layout.group(keyPart(name, "a group's name")),
        destination: { ...this.#destination, group: name },
        description,
        handlers: this.#state.handlers.get(name, () => new HandlerState(this.#sessions.store.clock, description)),
        decode: this.#mark.decode,
        encryption: this.#mark.encryption,
        checkReadable: this.#mark.checkReadable,
        updateMark: (ctx) => this.#mark.update(ctx).then(() => this.#checkSecrets(this.#sessions, ctx)),
        ensurePartitionCount: (ctx) => this.#verify(ctx, name),
        trimIfDue: () => this.#trimIfDue(),
      },
      options,
    );
  }

  /** Returns the sorted names of the topic's consumer groups. */
  async groupNames(options?: CallOptions): Promise<string[]> {
    options = checkOptions("topic.groupNames", options, is.CALL);
    const { key, rangeEnd } = prefixRange(this.#layout.positions(0));
    const { kvs } = await this.#sessions.store.range(rangeRequest(key, { rangeEnd, keysOnly: true }), options);
    return kvs.map((kv) => textOfPart(this.#layout.groupOfPosition(0, kv.key))).sort();
  }

  /** Returns the number of partitions that the topic's first client fixed, or null if the topic is unused. */
  async storedPartitions(options?: CallOptions): Promise<number | null> {
    options = checkOptions("topic.storedPartitions", options, is.CALL);
    const [kv] = (await this.#sessions.store.range(rangeRequest(this.#layout.partitionCount), options)).kvs;
    return kv === undefined ? null : Number(kv.value);
  }

  /** Returns the same topic, with the same settings, without its codec. */
  raw(): Topic<Uint8Array> {
    return new Topic(this.#services, this.name, rawCodecOf(this.#codec, this.#description), this.#options);
  }

  /** @internal For `relay`. */
  forwardingSource(group: string): ForwardingSource {
    return this.group(group).forwardingSource();
  }

  /** Applies retention now, as publishers and consumers do periodically. Returns the number of deleted messages. */
  async trim(options?: CallOptions): Promise<number> {
    options = checkOptions("topic.trim", options, is.CALL);
    using ctx = clusterContext(this.#sessions.store, options);
    this.#retentionState.startedAt = this.#sessions.store.clock.now();
    return await this.#retentionState.trimmer.trim(ctx);
  }

  /** Checks the length of the names and the partition count, before the first write. */
  async #verify(ctx: OperationContext, group?: string): Promise<void> {
    const checking = checkKeyLengths(this.#sessions.store, this.#layout.prefix, [{ "group name": group }], ctx);
    if (checking !== undefined) await checking;
    await this.#partitionCount.verify(ctx);
  }

  /** Starts a background trim at most once per `trimMs`. After an error, the next trim repeats the work. */
  #trimIfDue(): void {
    const { clock } = this.#writers.store;
    if (!this.#retentionState.trimmer.isNeeded || clock.now() - this.#retentionState.startedAt < this.#trimMs) return;
    this.trim({ timeoutMs: Number.POSITIVE_INFINITY }).catch((error: unknown) =>
      warnIfLasting(clock, this.#description, "apply retention", error),
    );
  }
}
