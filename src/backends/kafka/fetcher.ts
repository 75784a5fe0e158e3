/**
 * Fetches records for the readers of one topic, with one fetch in flight per broker. Readers with full buffers are
 * skipped.
 */

import type { OperationContext } from "../../client/context/operation-context.ts";
import { logOf } from "../../shared/arguments/warning.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import { outsideTrace } from "../../shared/tracing/context.ts";
import type { TopicLoss } from "../../work/topics/loss-reporter.ts";
import { describeTopic, EARLIEST, isSameTopic, LATEST, listOffsets, type TopicInfo } from "./admin.ts";
import { type Cluster, type Leaders, noLeader } from "./cluster.ts";
import { addressOf, type Broker, type Connections } from "./connections.ts";
import type { ConsumerProgress } from "./consumer-progress.ts";
import { isKafkaError } from "./errors.ts";
import { formatOffset } from "./layout.ts";
import type { PartitionReader } from "./partition-reader.ts";
import { fetchRecords } from "./requests.ts";

const BUFFER_BYTES = 4 * 2 ** 20;
const PARTITION_BYTES = 512 * 1024;
const LONG_POLL_MS = 500;
const RETRY_MS = 250;

export interface FetchListener {
  readonly progress: ConsumerProgress;
  onRecords(): void;
  onLost(loss: TopicLoss): void;
  /** The topic was deleted, and may have been created again. */
  onDeleted(): void;
  onError(error: unknown): void;
}

export class Fetcher {
  readonly #cluster: Cluster;
  readonly #topic: TopicInfo;
  /**
   * The readers, ordered with the least recently served first, because a broker returns an oversized batch only for the
   * first partition that has data.
   */
  readonly #readers: Set<PartitionReader>;
  readonly #lifetimeCtx: OperationContext;
  readonly #listener: FetchListener;
  readonly #connections: Connections;
  readonly #shareBytes: number;
  /** The readers and broker addresses that have a request in flight or are backing off after an error. */
  readonly #busy = new Set<PartitionReader | string>();
  #recordsAt = nodeClock.now();
  #isScheduled = false;
  /** Set after an error, which may be the only sign that the topic was replaced. */
  #mustVerify = false;

  constructor(
    cluster: Cluster,
    topic: TopicInfo,
    readers: readonly PartitionReader[],
    lifetimeCtx: OperationContext,
    listener: FetchListener,
  ) {
    this.#cluster = cluster;
    this.#topic = topic;
    this.#readers = new Set(readers);
    this.#lifetimeCtx = lifetimeCtx;
    this.#listener = listener;
    this.#connections = cluster.connections();
    this.#shareBytes = Math.min(PARTITION_BYTES, Math.ceil(BUFFER_BYTES / readers.length));
  }

  start(): void {
    this.#lifetimeCtx.onEnd(() => this.#connections[Symbol.dispose]());
    for (const reader of this.#readers) reader.onConsumed = () => this.#schedule();
    this.#schedule();
  }

  #schedule(): void {
    if (this.#isScheduled || this.#lifetimeCtx.isDone) return;
    this.#isScheduled = true;
    nodeClock.soon(() => void outsideTrace(() => this.#dispatch()));
  }

  async #dispatch(): Promise<void> {
    const leaders = await this.#leaders().catch((error: unknown) => this.#recover(error, this.#hungry()));
    this.#isScheduled = false;
    if (leaders === undefined) return this.#schedule();
    for (const [leader, all] of Map.groupBy(this.#readers, ({ partition }) => leaders[partition])) {
      const readers = all.filter((reader) => !this.#busy.has(reader) && reader.bufferedBytes < this.#shareBytes);
      const address = leader === undefined ? "" : addressOf(leader);
      if (readers.length === 0 || this.#busy.has(address)) continue;
      // If a partition was skipped because its buffer is full, shorten the long poll, so that idle partitions do not
      // delay that partition's next fetch.
      const waitMs = readers.length < all.length ? Math.ceil((nodeClock.now() - this.#recordsAt) / 2) : LONG_POLL_MS;
      void this.#occupy(address, readers, this.#fetch(leader, readers, Math.min(waitMs, LONG_POLL_MS)));
    }
  }

  /** Returns the readers that need records. The others are not fetched, so nothing would end their failure. */
  #hungry(): PartitionReader[] {
    return [...this.#readers].filter(({ bufferedBytes }) => bufferedBytes < this.#shareBytes);
  }

  async #leaders(): Promise<Leaders> {
    if (this.#mustVerify) await this.#verify();
    return await this.#cluster.leaders(this.#topic.name);
  }

  /** Checks that the readers' offsets still refer to the topic of this name. */
  async #verify(): Promise<void> {
    const current = await describeTopic(this.#cluster, this.#topic.name);
    if (!isSameTopic(current, this.#topic.id)) this.#listener.onDeleted();
    this.#lifetimeCtx.throwIfDone();
    this.#mustVerify = false;
  }

  async #occupy(address: string, readers: readonly PartitionReader[], work: Promise<void>): Promise<void> {
    const users = [address, ...readers];
    const startedAt = nodeClock.now();
    for (const user of users) this.#busy.add(user);
    await work.catch((error: unknown) => this.#recover(error, readers, startedAt));
    for (const user of users) this.#busy.delete(user);
    this.#schedule();
  }

  async #fetch(leader: Broker | undefined, readers: readonly PartitionReader[], maxWaitMs: number): Promise<void> {
    const topic = this.#topic.name;
    const { progress } = this.#listener;
    if (leader === undefined) throw noLeader(topic);
    const request = {
      topic,
      topicId: this.#topic.id,
      partitions: readers,
      partitionMaxBytes: this.#shareBytes,
      maxWaitMs,
    };
    const response = await this.#lifetimeCtx.race(fetchRecords(this.#cluster, this.#connections, leader, request));
    const byPartition = new Map(response.map((fetched) => [fetched.partition, fetched]));
    const failed: PartitionReader[] = [];
    let failure: unknown = null;
    for (const reader of readers) {
      const fetched = byPartition.get(reader.partition);
      if (fetched === undefined) continue;
      const before = reader.fetchOffset;
      const error =
        fetched.errorCode === 0 ? null : this.#cluster.errorOf(fetched.errorCode, `read the topic ${topic}`);
      if (error === null) {
        reader.add(fetched);
        progress.succeeded(reader);
        progress.succeeded("start");
      } else if (isKafkaError(error, "OFFSET_OUT_OF_RANGE")) await this.#reset(reader);
      else {
        failure = error;
        failed.push(reader);
      }
      if (reader.fetchOffset === before) continue;
      this.#recordsAt = nodeClock.now();
      this.#readers.delete(reader);
      this.#readers.add(reader);
    }
    this.#listener.onRecords();
    if (failure !== null) await this.#recover(failure, failed);
  }

  /**
   * Handles an out-of-range offset, after retention deleted unread records or the log was truncated. Restarts at the
   * oldest record, so that no more are skipped.
   */
  async #reset(reader: PartitionReader): Promise<void> {
    const { partition, fetchOffset } = reader;
    const offsetAt = async (time: number): Promise<number> =>
      (await listOffsets(this.#cluster, this.#topic.name, time, [partition]))[partition] ?? 0;
    const first = await offsetAt(EARLIEST);
    if (fetchOffset >= first && fetchOffset <= (await offsetAt(LATEST))) return;
    await this.#verify();
    if (fetchOffset < first) {
      this.#listener.onLost({ partition, count: first - fetchOffset, offset: formatOffset(partition, first - 1) });
    } else {
      logOf(this.#cluster.progress.clock).warnOnce(
        `partition ${partition} of the topic ${this.#topic.name} ends before offset ${fetchOffset}, so it was truncated or replaced: it is read again from its oldest message`,
        "QUORATE_KAFKA_TOPIC_REPLACED",
      );
    }
    reader.fetchOffset = first;
  }

  async #recover(error: unknown, readers: Iterable<PartitionReader>, startedAt?: number): Promise<undefined> {
    if (this.#lifetimeCtx.isDone) return;
    const { progress } = this.#listener;
    if (!progress.shouldRetry(error)) this.#listener.onError(error);
    else for (const reader of readers) progress.failed(reader, error, startedAt);
    await this.#lifetimeCtx.sleep(RETRY_MS).catch(() => undefined);
    this.#cluster.forget(this.#topic.name);
    this.#mustVerify = true;
  }
}
