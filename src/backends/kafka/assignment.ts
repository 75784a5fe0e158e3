/**
 * Manages a member's partitions during one generation of its group: sends heartbeats, fetches records and commits
 * offsets.
 */

import { hasCode, OperationContext } from "../../client/context/operation-context.ts";
import type { QuorateError } from "../../errors.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import { describeTopic, EARLIEST, isSameTopic, listOffsets, type TopicInfo } from "./admin.ts";
import type { ConsumerProgress } from "./consumer-progress.ts";
import type { GroupContext } from "./context.ts";
import type { Coordinator, Joined, Position } from "./coordinator.ts";
import { isKafkaError, revoked, sessionExpired, warnDeleted } from "./errors.ts";
import { Fetcher, type FetchListener } from "./fetcher.ts";
import { PartitionReader } from "./partition-reader.ts";
import { type Budget, Window } from "./window.ts";

const WINDOW_BYTES = 16 * 2 ** 20;
const HEARTBEAT_MS = 500;
const TICK_MS = 100;
const COMMIT_DELAY_MS = 50;
const METADATA_POLL_MS = 1_000;
/** A broker logs each denied request. */
const DENIED_POLL_MS = 30_000;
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

/** The parts of a group member that outlive its assignments. */
export interface Member {
  readonly group: GroupContext;
  readonly coordinator: Coordinator;
  readonly progress: ConsumerProgress;
  /** Start positions that only a member can commit. */
  starts: readonly Position[];
}

export type AssignmentListener = Pick<FetchListener, "onRecords" | "onLost">;

export class Assignment {
  readonly partitions: readonly number[];
  readonly windows: Window[] = [];
  /** Ends when the partitions may have another owner. */
  readonly lifetimeCtx: OperationContext;
  readonly #ending = new AbortController();
  readonly #group: GroupContext;
  readonly #member: Member;
  readonly #generation: number;
  readonly #budget: Budget = { freeBytes: WINDOW_BYTES };
  /** The topic that each window reads. A window is removed if its topic is deleted. */
  readonly #topics = new Map<Window, TopicInfo>();
  readonly #committed = new Map<Window, { readonly offset: number; readonly at: number }>();
  readonly #outcome = Promise.withResolvers<void>();
  #validUntil = 0;
  #tickAt = nodeClock.now();
  #blockedMs = 0;
  #expiry: { cancel(): void } | undefined;
  #commitTimer: { cancel(): void } | undefined;
  #lastCommit: Promise<void> = Promise.resolve();
  #nextCommit: Promise<void> | null = null;

  constructor(member: Member, joined: Joined) {
    this.#member = member;
    this.#group = member.group;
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

  /** The longest delay of the event loop since the last successful heartbeat. */
  get blockedMs(): number {
    return Math.max(this.#blockedMs, nodeClock.now() - this.#tickAt);
  }

  /** Consumes the partitions. Resolves when a rebalance is due; heartbeats continue until `end`. */
  run(topic: TopicInfo, listener: AssignmentListener): Promise<void> {
    const { promise, reject } = this.#outcome;
    const onRecords = (): void => {
      listener.onRecords();
      // Transaction markers move the position without any acknowledgement.
      this.commitSoon();
    };
    this.#sendHeartbeats().catch(reject);
    this.#watchEventLoop().catch(reject);
    this.#consume(topic, { ...listener, onRecords }).catch(reject);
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
        return this.#member.progress.retry("commit", this.lifetimeCtx, () => this.#sendCommit());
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

  async #watchEventLoop(): Promise<never> {
    for (;;) {
      await this.lifetimeCtx.sleep(TICK_MS);
      this.#blockedMs = this.blockedMs;
      this.#tickAt = nodeClock.now();
    }
  }

  async #sendHeartbeats(): Promise<never> {
    const { coordinator, progress } = this.#member;
    const heartbeat = async (): Promise<void> => {
      const sentAt = nodeClock.now();
      await coordinator.heartbeat(this.#generation);
      // Never extend an expired assignment: a message that has reported that it is not held must not become held again.
      if (!this.isValid) return;
      if (nodeClock.now() - sentAt < this.#blockedMs) this.#blockedMs = 0;
      this.#extend(sentAt);
    };
    for (;;) {
      await this.lifetimeCtx.sleep(Math.min(HEARTBEAT_MS, this.#group.sessionTtlMs / 4));
      try {
        await progress.retry("heartbeat", this.lifetimeCtx, heartbeat);
      } catch (error) {
        if (!isKafkaError(error, "REBALANCE_IN_PROGRESS")) throw error;
        this.#outcome.resolve();
      }
    }
  }

  /** Opens the partitions, and requests a rebalance when the topic is deleted or gains partitions. */
  async #consume(topic: TopicInfo, listener: AssignmentListener): Promise<void> {
    const { cluster, replayTopic } = this.#group;
    const { progress } = this.#member;
    const ctx = this.lifetimeCtx;
    await progress.retry("start", ctx, () => this.#commitStarts(topic));
    const checks = [await this.#open(topic, this.partitions, listener)];
    if (this.partitions.length === 0) progress.succeeded("start");
    // The owner of partition 0 also consumes replayed dead letters, as soon as their topic exists.
    let findReplaysAt = this.partitions.includes(0) ? 0 : Infinity;
    const findReplays = (): Promise<TopicInfo | null> =>
      describeTopic(cluster, replayTopic.name).catch((error: unknown) => {
        // Ignore a denial for the replay topic, so that a user who may read only the main topic can still consume it.
        if (!hasCode(error, "PERMISSION_DENIED")) throw error;
        findReplaysAt = nodeClock.now() + DENIED_POLL_MS;
        return null;
      });
    do {
      const replays = nodeClock.now() >= findReplaysAt ? await progress.retry("metadata", ctx, findReplays) : null;
      if (replays !== null) {
        checks.push(await this.#open(replays, [0], listener));
        findReplaysAt = Infinity;
      }
      await ctx.sleep(METADATA_POLL_MS);
    } while (
      await progress.retry("metadata", ctx, async () =>
        (await Promise.all(checks.map((check) => check()))).every(Boolean),
      )
    );
    this.#outcome.resolve();
  }

  async #commitStarts(topic: TopicInfo): Promise<void> {
    const { coordinator, starts } = this.#member;
    if (starts.length === 0) return;
    const { offsets } = await coordinator.committed(topic);
    const missing = starts.filter((start) => isSameTopic(topic, start.topic.id) && !offsets.has(start.partition));
    await coordinator.commit(this.#generation, missing);
    this.#member.starts = [];
  }

  /** Starts fetching. Returns a function that checks whether the topic is still the same. */
  async #open(
    topic: TopicInfo,
    partitions: readonly number[],
    listener: AssignmentListener,
  ): Promise<() => Promise<boolean>> {
    const { cluster, description } = this.#group;
    const { coordinator, progress } = this.#member;
    const ctx = new OperationContext(nodeClock, {}, this.lifetimeCtx);
    const onDeleted = (): void => {
      if (ctx.isDone) return;
      warnDeleted(cluster.progress.clock, topic, description);
      ctx.cancel(revoked(description));
      for (const [window, read] of this.#topics) if (read === topic) this.#topics.delete(window);
      this.#outcome.resolve();
    };
    const isUnchanged = async (): Promise<boolean> => {
      const current = await describeTopic(cluster, topic.name);
      if (!isSameTopic(current, topic.id)) onDeleted();
      return !ctx.isDone && current?.partitions === topic.partitions;
    };
    if (partitions.length === 0) return isUnchanged;
    const readers = await progress.retry("start", this.lifetimeCtx, async () => {
      // The topic may have been replaced while this member was joining.
      if (!isSameTopic(await describeTopic(cluster, topic.name), topic.id)) return null;
      const { offsets, hasStale } = await coordinator.committed(topic, partitions);
      if (hasStale) warnDeleted(cluster.progress.clock, { name: topic.name, id: `before ${topic.id}` }, description);
      const unread = partitions.filter((partition) => !offsets.has(partition));
      const first = await listOffsets(cluster, topic.name, EARLIEST, unread);
      return partitions.map(
        (at) => new PartitionReader(cluster.peer, topic.name, at, offsets.get(at) ?? first[at] ?? 0),
      );
    });
    if (readers === null) onDeleted();
    else {
      for (const window of readers.map((reader) => new Window(reader, this.#budget))) {
        this.windows.push(window);
        this.#topics.set(window, topic);
      }
      const onError = this.#outcome.reject;
      new Fetcher(cluster, topic, readers, ctx, { ...listener, progress, onDeleted, onError }).start();
    }
    return isUnchanged;
  }

  async #sendCommit(): Promise<void> {
    const at = nodeClock.now();
    const moved = [...this.#topics].flatMap(([window, topic]) => {
      const { position: offset, reader } = window;
      const last = this.#committed.get(window);
      if (last?.offset === offset && at - last.at < RECOMMIT_MS) return [];
      return { topic, partition: reader.partition, offset, window };
    });
    await this.#member.coordinator.commit(this.#generation, moved);
    for (const { window, offset } of moved) this.#committed.set(window, { offset, at });
  }
}
