/**
 * The idempotent producer of one topic. Records for the same partition are batched if they are published together or
 * while a request is in flight.
 */
import { randomInt } from "node:crypto";
import { FailedSends } from "../../brokers/failed-sends.ts";
import type { Backoff } from "../../client/connection/backoff.ts";
import { Pacer, type TimedPublish } from "../../client/connection/overload/pacer.ts";
import type { CallOptions } from "../../client/connection/store.ts";
import { type EndSignal, hasCode } from "../../client/context/operation-context.ts";
import { unavailable } from "../../client/drivers/errors.ts";
import { Activity } from "../../client/drivers/policy/failure-policy.ts";
import type { QuorateError } from "../../errors.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import { outsideTrace } from "../../shared/tracing/context.ts";
import type { Published } from "../../work/api/topic-types.ts";
import { type Cluster, type Leaders, noLeader, RETRY_TIMEOUT_MS } from "./cluster.ts";
import { addressOf, type Broker, OVERDUE_MS } from "./connections.ts";
import { ensureTopic } from "./ensure-topic.ts";
import { isKafkaError, unconfirmed } from "./errors.ts";
import { OverdueTimer } from "./overdue-timer.ts";
import { type Outgoing, PartitionWriter, SEQUENCE_LOST, withoutExpired } from "./partition-writer.ts";
import { hashOfKey } from "./partitioner.ts";
import { type KafkaRecord, sizeOf } from "./records.ts";
import { produce, produceApi } from "./requests.ts";
import { SizeLimit } from "./size-limit.ts";
import type { TopicSpec } from "./topic-spec.ts";
import type { KafkaCompression } from "./types.ts";

const BATCH_BYTES = 256 * 1024;
const REQUEST_BYTES = 4 * 2 ** 20;
/** Used once a larger request has failed, because Event Hubs closes the connection above 1,046,528 bytes. */
const SMALL_REQUEST_BYTES = 1_000_000;
/** Records without a key switch to the next partition after this many bytes. */
const STICKY_BYTES = 16 * 1024;
/** The retryable errors that a broker returns only before it appends a batch. */
const BEFORE_APPEND = ["NOT_ENOUGH_REPLICAS", "CORRUPT_MESSAGE"];

interface Batch {
  readonly partition: number;
  readonly bytes: Buffer;
  readonly writer: PartitionWriter;
  /** Whether another attempt may have stored it. */
  isResent: boolean;
}

export class Producer {
  readonly #cluster: Cluster;
  readonly #spec: TopicSpec;
  readonly #compression: KafkaCompression;
  readonly #limit: SizeLimit;
  readonly #activity: Activity;
  readonly #failedSends: FailedSends;
  readonly #backoff: Backoff;
  readonly #writers: PartitionWriter[] = [];
  readonly #busyBrokers = new Set<string>();
  readonly #overdue = new OverdueTimer(nodeClock, OVERDUE_MS);
  readonly #pacers = new Map<string, Pacer>();
  #newestTimed: TimedPublish | undefined;
  #unrouted: Outgoing[] = [];
  /** The partitions whose last attempt failed. Writes to other partitions are not progress while there are any. */
  readonly #failing = new Set<PartitionWriter>();
  #topicExists = false;
  #requestBytes = REQUEST_BYTES;
  #sticky = randomInt(2 ** 30);
  #isFlushing = false;

  constructor(cluster: Cluster, spec: TopicSpec) {
    this.#cluster = cluster;
    this.#spec = { ...spec };
    this.#compression = spec.compression ?? cluster.compression;
    this.#limit = new SizeLimit(cluster, this.#compression);
    this.#activity = new Activity(cluster.progress, `publishing to the topic ${spec.name}`, "call");
    this.#failedSends = new FailedSends(nodeClock, cluster.progress, this.#activity.description);
    this.#backoff = cluster.backoff();
    cluster.lifetimeCtx.onEnd((reason) => this.#expire(Infinity, reason, this.#writers));
  }

  get isIdle(): boolean {
    return this.#unrouted.length === 0 && this.#writers.every(({ isEmpty }) => isEmpty);
  }

  /** Publishes the records in order. A record that is cancelled before it is sent is never stored. */
  async sendAll(records: readonly KafkaRecord[], options: CallOptions): Promise<Published[]> {
    using ctx = this.#cluster.context(`publishing to ${this.#spec.name}`, options);
    ctx.throwIfDone();
    if (records.length === 0) return [];
    const deadline = nodeClock.now() + Math.max(options.timeoutMs ?? 0, RETRY_TIMEOUT_MS);
    const { promise, resolve: complete, reject } = Promise.withResolvers<Published[]>();
    const results = Array.from<Published>({ length: records.length });
    let pending = records.length;
    const resolve = (published: Published, index: number): void => {
      results[index] = published;
      if (--pending === 0) complete(results);
    };
    const budgetMs = ctx.remainingMs;
    const timed: TimedPublish | undefined =
      budgetMs === Infinity ? undefined : { queuedAt: nodeClock.now(), budgetMs, state: "queued" };
    this.#newestTimed = timed ?? this.#newestTimed;
    const own = records.map(
      (record, index): Outgoing => ({
        record,
        size: sizeOf(record),
        deadline,
        timed,
        state: "queued",
        index,
        resolve,
        reject,
      }),
    );
    for (const outgoing of own) this.#unrouted.push(outgoing);
    this.#schedule();
    try {
      return await ctx.race(promise);
    } catch (error) {
      if (!ctx.isDone && !hasCode(error, "UNAVAILABLE")) throw error;
      for (const outgoing of own) if (outgoing.state === "queued") outgoing.state = "cancelled";
      throw own.some(({ state }) => state === "sent") ? unconfirmed(error) : error;
    }
  }

  /** @param until cancels the record if it ends before the record is sent */
  async send(record: KafkaRecord, until?: EndSignal): Promise<Published> {
    this.#cluster.lifetimeCtx.throwIfDone();
    const { promise, resolve, reject } = Promise.withResolvers<Published>();
    const deadline = nodeClock.now() + RETRY_TIMEOUT_MS;
    const outgoing: Outgoing = { record, size: sizeOf(record), deadline, state: "queued", index: 0, resolve, reject };
    const removeListener = until?.onEnd((reason) => {
      if (outgoing.state !== "queued") return;
      outgoing.state = "cancelled";
      reject(reason);
    });
    this.#unrouted.push(outgoing);
    this.#schedule();
    try {
      return await promise;
    } finally {
      removeListener?.();
    }
  }

  #schedule(): void {
    if (this.#isFlushing) return;
    if (this.isIdle) return this.#onIdle();
    this.#isFlushing = true;
    nodeClock.soon(() => void outsideTrace(() => this.#flush()));
  }

  #onIdle(): void {
    if (this.#activity.lastError !== null) this.#failedSends.add(this.#activity.lastError);
    this.#activity.end();
  }

  async #flush(): Promise<void> {
    const startedAt = nodeClock.now();
    try {
      const leaders = await this.#watch(this.#prepare(), null, []);
      if (!this.#unrouted.every((outgoing) => this.#limit.allows(outgoing))) await this.#limit.read(this.#spec.name);
      this.#route(leaders.length);
      const waiting = this.#writers.filter(({ busy, isEmpty }) => !busy && !isEmpty);
      for (const [leader, writers] of Map.groupBy(waiting, ({ partition }) => leaders[partition])) {
        if (leader === undefined) void this.#retryLater(writers, noLeader(this.#spec.name));
        else if (!this.#busyBrokers.has(addressOf(leader))) void this.#write(leader, writers);
      }
      this.#isFlushing = false;
      if (this.isIdle) this.#onIdle();
    } catch (error) {
      if (isKafkaError(error, "UNKNOWN_TOPIC_OR_PARTITION")) this.#topicExists = false;
      if (hasCode(error, "UNAVAILABLE")) this.#activity.failed(error, startedAt);
      const idle = this.#writers.filter(({ busy }) => !busy);
      this.#expire(hasCode(error, "UNAVAILABLE") ? nodeClock.now() : Infinity, error, idle);
      await this.#pause();
      this.#isFlushing = false;
      this.#schedule();
    }
  }

  async #prepare(): Promise<Leaders> {
    const cluster = this.#cluster;
    const isNew = !this.#topicExists;
    if (isNew) await ensureTopic(cluster, this.#spec);
    const { name } = this.#spec;
    const leaders = await cluster.leaders(name);
    while (this.#writers.length < leaders.length) this.#writers.push(new PartitionWriter(this.#writers.length));
    if (this.#writers.some(({ producerId }) => producerId === null)) {
      const { errorCode, producerId } = await cluster.any(cluster.peer.initProducerIdV4.api, null, 0, -1n, -1);
      cluster.check(errorCode, `write to the topic ${name}`);
      for (const writer of this.#writers) writer.producerId ??= producerId;
    }
    if (isNew) await this.#limit.read(name);
    this.#topicExists = true;
    return leaders;
  }

  #route(partitions: number): void {
    let keylessBytes = 0;
    let hashedKey: Buffer | null = null;
    let hash = 0;
    for (const outgoing of this.#unrouted.splice(0)) {
      const { size, record } = outgoing;
      if (!this.#limit.allows(outgoing)) {
        outgoing.reject(this.#limit.tooLarge(outgoing));
        continue;
      }
      if (record.key === null) {
        hash = this.#sticky + Math.floor(keylessBytes / STICKY_BYTES);
        keylessBytes += size;
      } else if (record.key !== hashedKey) hash = hashOfKey(record.key);
      hashedKey = record.key;
      this.#writers[hash % partitions]?.add(outgoing);
    }
    this.#sticky += Math.ceil(keylessBytes / STICKY_BYTES);
  }

  async #write(leader: Broker, writers: readonly PartitionWriter[]): Promise<void> {
    const startedAt = nodeClock.now();
    this.#busyBrokers.add(addressOf(leader));
    for (const writer of writers) writer.busy = true;
    const failures = await this.#watch(this.#request(leader, writers), leader, writers).catch(
      (error: unknown) => new Map(writers.map((writer) => [writer, error])),
    );
    this.#busyBrokers.delete(addressOf(leader));
    for (const writer of writers) {
      writer.busy = false;
      this.#failing.delete(writer);
    }
    if (failures.size > 0) void this.#retryLater([...failures.keys()], failures.values().next().value, startedAt);
    else {
      if ([...this.#failing].every(({ isEmpty }) => isEmpty)) {
        this.#failedSends.clear();
        this.#activity.progressed();
      }
      if (this.isIdle) this.#backoff.reset();
    }
    this.#schedule();
  }

  /** Sends one request. Returns the partitions to retry after a pause. */
  async #request(leader: Broker, writers: readonly PartitionWriter[]): Promise<Map<PartitionWriter, unknown>> {
    const cluster = this.#cluster;
    const { name } = this.#spec;
    // Failures up to here leave no doubt that the records were not stored.
    produceApi(cluster.peer, await cluster.producing.connect(leader), this.#compression);
    const pacer = this.#pacers.get(addressOf(leader)) ?? new Pacer();
    this.#pacers.set(addressOf(leader), pacer);
    pacer.begin(nodeClock.now(), this.#newestTimed);
    const batches = this.#takeBatches(writers, pacer);
    const failures = new Map<PartitionWriter, unknown>();
    if (batches.length === 0) return failures;
    const onOverdue = (): void => {
      for (const batch of batches) batch.isResent = true;
    };
    const responses = await produce(cluster, leader, name, batches, onOverdue).catch((error: unknown) => {
      if (batches.reduce((sum, { bytes }) => sum + bytes.length, 0) > SMALL_REQUEST_BYTES) {
        this.#requestBytes = SMALL_REQUEST_BYTES;
      }
      throw error;
    });
    pacer.responded(nodeClock.now());
    const results = new Map(responses.map((response) => [response.index, response]));
    let limitRead: Promise<void> | undefined;
    for (const { partition, writer, isResent } of batches) {
      const result = results.get(partition);
      if (result === undefined)
        failures.set(writer, unavailable(`${addressOf(leader)} omitted partition ${partition}`));
      else if (result.errorCode === 0) writer.confirm(Number(result.baseOffset));
      else {
        const error = cluster.errorOf(result.errorCode, `write to the topic ${name}`, result.errorMessage);
        // The limit may have been lowered. If it cannot be read now, the writer still finds the records that exceed it.
        if (isKafkaError(error, "MESSAGE_TOO_LARGE"))
          await (limitRead ??= this.#limit.read(name).catch(() => undefined));
        const retryable = this.#refused(writer, error, isResent);
        if (retryable !== null) failures.set(writer, retryable);
      }
    }
    return failures;
  }

  #takeBatches(writers: readonly PartitionWriter[], pacer: Pacer): Batch[] {
    const batches: Batch[] = [];
    let free = this.#requestBytes;
    // Start at a random partition, so that the request size limit does not always exclude the same partitions.
    const start = randomInt(writers.length);
    for (const writer of [...writers.slice(start), ...writers.slice(0, start)]) {
      if (batches.length > 0 && writer.minBytes > free) continue;
      const bytes = writer.batch(
        this.#cluster.peer,
        Math.min(BATCH_BYTES, this.#limit.bytes, free),
        this.#compression,
        pacer,
      );
      if (bytes === null) continue;
      free -= bytes.length;
      batches.push({ partition: writer.partition, bytes, writer, isResent: writer.maybeStored });
      writer.maybeStored = true;
    }
    return batches;
  }

  /** Handles the broker's error for a batch. Returns an error if the partition is to be retried after a pause. */
  #refused(writer: PartitionWriter, error: QuorateError, isResent: boolean): QuorateError | null {
    const isTransient = error.code === "UNAVAILABLE";
    writer.maybeStored =
      isResent || (isTransient ? !isKafkaError(error, ...BEFORE_APPEND) : isKafkaError(error, "UNKNOWN_SERVER_ERROR"));
    if (isTransient) return error;
    const oversized = isKafkaError(error, "MESSAGE_TOO_LARGE") ? writer.onlyRecord : undefined;
    writer.refuse(oversized === undefined ? error : this.#limit.tooLarge(oversized, error));
    // The writer starts a new epoch. The pause applies the deadline, in case the broker refuses every epoch.
    return isKafkaError(error, ...SEQUENCE_LOST) ? unavailable(error.message, error.cause) : null;
  }

  /** Reports `work` as failing while its response is overdue, because a request times out only after the stall limit. */
  async #watch<T>(work: Promise<T>, leader: Broker | null, writers: readonly PartitionWriter[]): Promise<T> {
    const timer = this.#overdue.start(() => {
      const error = unavailable(`no response from ${leader === null ? "the cluster" : addressOf(leader)}`);
      this.#failed(writers, error, nodeClock.now() - OVERDUE_MS);
    });
    try {
      return await work;
    } finally {
      timer.cancel();
    }
  }

  #failed(writers: readonly PartitionWriter[], error: unknown, startedAt?: number): void {
    for (const writer of writers) this.#failing.add(writer);
    this.#activity.failed(error, startedAt);
  }

  async #retryLater(writers: readonly PartitionWriter[], error: unknown, startedAt?: number): Promise<void> {
    if (hasCode(error, "UNAVAILABLE")) this.#failed(writers, error, startedAt);
    for (const writer of writers) {
      writer.expire(hasCode(error, "UNAVAILABLE") ? nodeClock.now() : Infinity, error);
      writer.busy = true;
    }
    await this.#pause();
    for (const writer of writers) writer.busy = false;
    this.#schedule();
  }

  async #pause(): Promise<void> {
    // The sleep fails if the client closes. That can be ignored, because every record has then been rejected.
    await this.#cluster.lifetimeCtx.sleep(this.#backoff.next()).catch(() => undefined);
    this.#cluster.forget(this.#spec.name);
  }

  #expire(now: number, error: unknown, writers: readonly PartitionWriter[]): void {
    this.#unrouted = withoutExpired(this.#unrouted, now, error);
    for (const writer of writers) writer.expire(now, error);
  }
}
