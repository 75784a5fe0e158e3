/**
 * Manages a member's partitions during one generation of its group: sends heartbeats, fetches records and commits
 * offsets.
 */
import type { QuorateError } from "../../../errors.ts";
import { nodeClock } from "../../../shared/node/clock.ts";
import { hasCode, OperationContext } from "../../context/operation-context.ts";
import { countPartitions, EARLIEST, listOffsets } from "./admin.ts";
import type { GroupContext } from "./context.ts";
import type { Coordinator, Joined } from "./coordinator.ts";
import { isKafkaError, sessionExpired } from "./errors.ts";
import { Fetcher, type FetchListener } from "./fetcher.ts";
import { PartitionReader } from "./partition-reader.ts";
import { type Budget, Window } from "./window.ts";

const WINDOW_BYTES = 16 * 2 ** 20;
const HEARTBEAT_MS = 500;
const COMMIT_DELAY_MS = 50;
const METADATA_POLL_MS = 1_000;
/**
 * How often an unchanged offset is committed again. Otherwise Kafka would expire the replay topic's idle offset,
 * because the group does not subscribe to that topic.
 */
const RECOMMIT_MS = 3_600_000;
/**
 * Held messages are aborted when this fraction of the session timeout passes without a successful heartbeat. Unless the
 * process is paused, that is before the coordinator can reassign their partitions.
 */
const SAFE_FRACTION = 0.9;

export class Assignment {
  readonly partitions: readonly number[];
  readonly windows: Window[] = [];
  /** Ends when the partitions may have another owner. */
  readonly lifetimeCtx: OperationContext;
  readonly #ending = new AbortController();
  readonly #group: GroupContext;
  readonly #coordinator: Coordinator;
  readonly #generation: number;
  readonly #budget: Budget = { freeBytes: WINDOW_BYTES };
  readonly #committed = new Map<Window, { readonly offset: number; readonly at: number }>();
  readonly #outcome = Promise.withResolvers<void>();
  #validUntil = 0;
  #expiry: { cancel(): void } | undefined;
  #commitTimer: { cancel(): void } | undefined;
  #lastCommit: Promise<void> = Promise.resolve();
  #nextCommit: Promise<void> | null = null;

  constructor(group: GroupContext, coordinator: Coordinator, joined: Joined) {
    this.#group = group;
    this.#coordinator = coordinator;
    this.#generation = joined.generation;
    this.partitions = joined.partitions;
    this.lifetimeCtx = new OperationContext(nodeClock, { signal: this.#ending.signal });
    this.#extend(joined.at);
  }

  /**
   * Whether the assignment has not expired. Checks the clock, because the expiry timer fires late after a process
   * pause.
   */
  get isValid(): boolean {
    return nodeClock.now() < this.#validUntil;
  }

  /** Consumes the partitions. Resolves when a rebalance is due; heartbeats continue until `end`. */
  run(partitionCount: number, listener: Omit<FetchListener, "onError">): Promise<void> {
    const { promise, reject } = this.#outcome;
    const onRecords = (): void => {
      listener.onRecords();
      // Transaction markers move the position without any acknowledgement.
      this.commitSoon();
    };
    this.#sendHeartbeats().catch(reject);
    this.#consume(partitionCount, { ...listener, onRecords, onError: reject }).catch(reject);
    return this.lifetimeCtx.race(promise);
  }

  /** Makes `run` throw. */
  fail(error: unknown): void {
    this.#outcome.reject(error);
  }

  /** Commits the current positions. Concurrent callers share a request. */
  commit(): Promise<void> {
    if (this.#nextCommit === null) {
      this.#nextCommit = this.#lastCommit.then(() => {
        this.#nextCommit = null;
        return this.#group.cluster.retry(this.lifetimeCtx, () => this.#sendCommit());
      });
      this.#lastCommit = this.#nextCommit.catch(this.#outcome.reject);
    }
    return this.#nextCommit;
  }

  commitSoon(): void {
    this.#commitTimer ??= nodeClock.after(COMMIT_DELAY_MS, () => {
      this.#commitTimer = undefined;
      void this.commit();
    });
  }

  end(reason: QuorateError): void {
    this.#validUntil = 0;
    this.#expiry?.cancel();
    this.#commitTimer?.cancel();
    this.#ending.abort(reason);
  }

  #extend(from: number): void {
    this.lifetimeCtx.throwIfDone();
    this.#validUntil = from + SAFE_FRACTION * this.#group.sessionTtlMs;
    this.#expiry?.cancel();
    const leftMs = Math.max(0, this.#validUntil - nodeClock.now());
    this.#expiry = nodeClock.after(leftMs, () => this.end(sessionExpired(this.#group.description)));
  }

  async #sendHeartbeats(): Promise<never> {
    for (;;) {
      await this.lifetimeCtx.sleep(Math.min(HEARTBEAT_MS, this.#group.sessionTtlMs / 4));
      const sentAt = nodeClock.now();
      try {
        await this.lifetimeCtx.race(this.#coordinator.heartbeat(this.#generation));
        // Never extend an expired assignment: a message that has reported that it is not held must not become held
        // again.
        if (this.isValid) this.#extend(sentAt);
      } catch (error) {
        if (isKafkaError(error, "REBALANCE_IN_PROGRESS")) this.#outcome.resolve();
        else if (!hasCode(error, "UNAVAILABLE")) throw error;
      }
    }
  }

  async #consume(partitionCount: number, listener: FetchListener): Promise<void> {
    const { cluster, topic, replayTopic } = this.#group;
    if (this.partitions.length > 0) await this.#open(topic.name, this.partitions, listener);
    const count = (name: string): Promise<number> =>
      cluster.retry(this.lifetimeCtx, () => countPartitions(cluster, name));
    // The owner of partition 0 also consumes replayed dead letters, as soon as their topic exists.
    let awaitsReplays = this.partitions.includes(0);
    do {
      try {
        if (awaitsReplays && (await count(replayTopic.name)) > 0) {
          await this.#open(replayTopic.name, [0], listener);
          awaitsReplays = false;
        }
      } catch (error) {
        // Ignore a denial for the replay topic, so that a user who may read only the main topic can still consume it.
        if (!hasCode(error, "PERMISSION_DENIED")) throw error;
        awaitsReplays = false;
      }
      await this.lifetimeCtx.sleep(METADATA_POLL_MS);
    } while ((await count(topic.name)) === partitionCount);
    this.#outcome.resolve();
  }

  async #open(topic: string, partitions: readonly number[], listener: FetchListener): Promise<void> {
    const { cluster } = this.#group;
    const committed = await cluster.retry(this.lifetimeCtx, () => this.#coordinator.committed(topic, partitions));
    const unread = partitions.filter((partition) => !committed.has(partition));
    const first = await listOffsets(cluster, topic, EARLIEST, this.lifetimeCtx, unread);
    const readers = partitions.map(
      (partition) =>
        new PartitionReader(cluster.peer, topic, partition, committed.get(partition) ?? first[partition] ?? 0),
    );
    for (const reader of readers) this.windows.push(new Window(reader, this.#budget));
    new Fetcher(cluster, topic, readers, this.lifetimeCtx, listener).start();
  }

  async #sendCommit(): Promise<void> {
    const at = nodeClock.now();
    const moved = this.windows.flatMap((window) => {
      const { position: offset, reader } = window;
      const last = this.#committed.get(window);
      if (last?.offset === offset && at - last.at < RECOMMIT_MS) return [];
      return { topic: reader.topic, partition: reader.partition, offset, window };
    });
    await this.#coordinator.commit(this.#generation, moved);
    for (const { window, offset } of moved) this.#committed.set(window, { offset, at });
  }
}
