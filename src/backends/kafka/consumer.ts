/**
 * A member of a consumer group.
 *
 *     join ─▶ fetch ─▶ window ─▶ message ─▶ commit      rebalance ─▶ grace period ─▶ abort, commit ─▶ join
 */

import { BrokerConsumer } from "../../brokers/consumer.ts";
import { decodeBody } from "../../brokers/encoding.ts";
import { MAX_SEALED_REASON_BYTES } from "../../brokers/encrypted-names.ts";
import { hasCode, OperationContext } from "../../client/context/operation-context.ts";
import { outlasts } from "../../client/drivers/policy/failure-policy.ts";
import { encryptionOf } from "../../client/kv/encryption.ts";
import type { QuorateError } from "../../errors.ts";
import { logOf } from "../../shared/arguments/warning.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import { outsideTrace } from "../../shared/tracing/context.ts";
import type { TopicFrom } from "../../work/api/topic-types.ts";
import { fenced, messagesLost } from "../../work/checks/errors.ts";
import {
  isKeyMissing,
  MISSING_KEY_DELAY_MS,
  sealReason,
  warnKeyMissing,
} from "../../work/encryption/message-encryption.ts";
import { HandlerState } from "../../work/handlers/handler-state.ts";
import { MessageFailures } from "../../work/handlers/message-failures.ts";
import type { TopicLoss } from "../../work/topics/loss-reporter.ts";
import { isSameTopic, type TopicInfo } from "./admin.ts";
import { Assignment, type Member } from "./assignment.ts";
import { BlockedHandlers } from "./blocked-handlers.ts";
import { BlockedWindows } from "./blocked-windows.ts";
import { ConsumerProgress } from "./consumer-progress.ts";
import type { GroupContext } from "./context.ts";
import { Coordinator } from "./coordinator.ts";
import type { DeadLetters } from "./dead-letters.ts";
import { ensureTopic } from "./ensure-topic.ts";
import { isRebalance, letterRefused, revoked, sessionExpired, warnDeleted } from "./errors.ts";
import { formatOffset } from "./layout.ts";
import { letterRecord, readLetter, withUniqueKey } from "./letter.ts";
import type { LetterIndex } from "./letter-index.ts";
import { Message, type Settle, type Taken } from "./message.ts";
import type { KafkaRecord } from "./records.ts";
import { storeStarts } from "./start-offsets.ts";
import type { KafkaConsumer, KafkaConsumerOptions } from "./types.ts";
import type { Entry, Window } from "./window.ts";

/** How long running handlers may delay a rebalance. */
const GRACE_MS = 1_000;
const GRACE_POLL_MS = 10;
/**
 * The consumer yields to the event loop after this long. Handlers that never wait for I/O would otherwise starve
 * heartbeats and commits.
 */
const YIELD_AFTER_MS = 20;
const REFILL_BELOW = 16;
const DEEP_SEARCH_MS = 5;
const FINAL_COMMIT_MS = 10_000;
const DEAD_LETTER_RETRY_MS = 2_000;

export interface ConsumerSettings extends KafkaConsumerOptions {
  readonly prefetch: number;
  /** Whether `ack` waits for the offset commit. */
  readonly awaitsCommits: boolean;
  readonly from: TopicFrom;
  readonly deadLetters: Pick<DeadLetters<unknown>, "index">;
}

export class Consumer<T> extends BrokerConsumer<Message<T>> implements KafkaConsumer<T> {
  readonly failures: MessageFailures;
  readonly #group: GroupContext<T>;
  readonly #settings: ConsumerSettings;
  readonly #progress: ConsumerProgress;
  readonly #blocked: BlockedHandlers;
  readonly #blockedWindows: BlockedWindows;
  readonly #leaving = new AbortController();
  #running: Promise<void> = Promise.resolve();
  /** The current assignment, or null while the member has none, such as during a rebalance. */
  #assignment: Assignment | null = null;
  /**
   * The group's dead letters when an assignment wrote its first, or null if they could not be read. Reading them once
   * is enough, because a recreated topic ends the assignment.
   */
  readonly #earlierLetters = new WeakMap<Assignment, Promise<LetterIndex | null>>();
  #hasWrittenLetter = false;
  #nextWindow = 0;
  #isSearchDue = false;
  #yieldAt: number | null = null;

  constructor(group: GroupContext<T>, settings: ConsumerSettings) {
    super();
    const { cluster, description } = group;
    this.failures = new MessageFailures(
      cluster.handlers.get(description, () => new HandlerState(cluster.progress.clock, description)),
    );
    this.#group = group;
    this.#settings = settings;
    this.#progress = new ConsumerProgress(group);
    this.#blocked = new BlockedHandlers(group, this.#progress);
    this.#blockedWindows = new BlockedWindows(group.cluster.progress.clock, group.description);
  }

  get partitions(): readonly number[] {
    return this.#assignment?.partitions ?? [];
  }

  /** Ends the running attempts, commits and leaves the group. */
  async shutDown(reason: QuorateError): Promise<void> {
    await this.interrupt(reason, this.#group.attempts);
    await this.release();
  }

  protected start(): void {
    this.#running = outsideTrace(() => this.#run());
  }

  /** Does nothing: undelivered messages stay in their windows, so no commit includes them. */
  protected stop(): Promise<void> {
    return Promise.resolve();
  }

  protected release(): Promise<void> {
    this.#leaving.abort();
    return this.#running;
  }

  protected override onCapacity(): void {
    // A processor takes one message at a time, so its buffer can be refilled in bulk.
    if (this.#settings.awaitsCommits || this.buffered < REFILL_BELOW) this.#fill();
  }

  protected override onWait(): void {
    if (!this.#settings.awaitsCommits) this.#fill();
  }

  async #run(): Promise<void> {
    const { cluster, consumers, groupId, sessionTtlMs, description } = this.#group;
    using coordinator = new Coordinator(cluster, groupId, sessionTtlMs);
    using ctx = cluster.context(description, { signal: this.#leaving.signal });
    using progress = this.#progress;
    const member: Member = { group: this.#group, coordinator, progress, starts: [] };
    const { from } = this.#settings;
    let known: TopicInfo | null = null;
    consumers.add(this);
    while (!this.closing) {
      try {
        const { topic, joined } = await progress.retry("start", ctx, async () => {
          const found = await ensureTopic(cluster, this.#group.topic);
          if (known !== null && !isSameTopic(found, known.id)) warnDeleted(cluster.progress.clock, known, description);
          // `from` applies only once. All of a topic that replaces a deleted one is new to a running consumer.
          if (known === null && from !== "earliest")
            member.starts = await storeStarts(cluster, coordinator, found, from);
          known = found;
          return { topic: found, joined: await coordinator.join(found.name) };
        });
        await this.#consume(new Assignment(member, joined), topic, ctx);
      } catch (error) {
        if (isRebalance(error)) continue;
        if (progress.shouldRetry(error)) progress.failed("start", error);
        else this.fail(error);
      } finally {
        progress.restart();
      }
    }
    await coordinator.leave();
    consumers.delete(this);
  }

  async #consume(assignment: Assignment, topic: TopicInfo, ctx: OperationContext): Promise<void> {
    const { cluster, sessionTtlMs, description } = this.#group;
    const revoke = (reason: QuorateError): void => {
      this.#assignment = null;
      this.loseAll(reason);
    };
    const onRecords = (): void => {
      this.#blocked.check(assignment.windows);
      this.#fill();
    };
    this.#assignment = assignment;
    assignment.lifetimeCtx.onEnd(revoke);
    if (assignment.partitions.length === 0) this.#blocked.check([]);
    try {
      await ctx.race(assignment.run(topic, { onRecords, onLost: (loss) => this.#lost(loss) }));
      this.#assignment = null;
      const deadline = nodeClock.now() + Math.min(GRACE_MS, sessionTtlMs / 4);
      while (this.held > 0 && nodeClock.now() < deadline) await ctx.sleep(GRACE_POLL_MS);
    } catch (error) {
      const { isValid, blockedMs, windows } = assignment;
      const wasBlocked =
        !isValid && blockedMs > sessionTtlMs / 4 && (isRebalance(error) || hasCode(error, "SESSION_LOST"));
      throw wasBlocked ? this.#blocked.expired(blockedMs, windows) : error;
    } finally {
      revoke(revoked(description));
      // If this commit fails, the next owner redelivers the messages since the previous commit.
      using last = cluster.context(description, { timeoutMs: FINAL_COMMIT_MS });
      await last.race(assignment.commit()).catch(() => undefined);
      assignment.end(revoked(description));
    }
  }

  #lost(loss: TopicLoss): void {
    const { onLost } = this.#settings;
    if (onLost !== undefined) return onLost(loss);
    const error = messagesLost(this.#group.description, loss.count, loss.partition, loss.offset);
    // Also warn, because the next commit skips the lost messages even if `receive` is never called again.
    logOf(this.#group.cluster.progress.clock).warnOnce(error.message, "QUORATE_MESSAGES_LOST");
    this.report(error);
  }

  /** Takes records from the windows in rotation, up to the prefetch limit. */
  #fill(deep = false): void {
    const assignment = this.#assignment;
    if (assignment === null || this.closing || (this.#yieldAt !== null && nodeClock.now() > this.#yieldAt)) return;
    const { windows } = assignment;
    try {
      for (let misses = 0; misses < windows.length && this.held < this.#settings.prefetch; misses++) {
        this.#nextWindow = (this.#nextWindow + 1) % windows.length;
        const window = windows[this.#nextWindow];
        const entry = window?.take(deep);
        if (window?.isAtLookahead) this.#searchLater();
        if (entry === undefined && window?.blocker) void this.#blockedWindows.check(window, assignment.lifetimeCtx);
        if (window === undefined || entry === undefined) continue;
        misses = -1;
        this.#startTimeSlice();
        this.#deliver(assignment, window, entry);
      }
    } catch (error) {
      assignment.fail(error);
    }
  }

  /**
   * Schedules a deep search, which looks past any number of records whose keys are being processed. The search runs
   * only if there is still free capacity when the timer fires, which means that handlers are blocked. Fast handlers
   * therefore never cause one.
   */
  #searchLater(): void {
    if (this.#isSearchDue) return;
    this.#isSearchDue = true;
    nodeClock.after(DEEP_SEARCH_MS, () => {
      this.#isSearchDue = false;
      this.#fill(true);
    });
  }

  #startTimeSlice(): void {
    if (this.#yieldAt !== null) return;
    this.#yieldAt = nodeClock.now() + YIELD_AFTER_MS;
    nodeClock.soon(() => {
      this.#yieldAt = null;
      this.#fill();
    });
  }

  #deliver(assignment: Assignment, window: Window, entry: Entry): void {
    const { record } = entry;
    const { topic, partition } = window.reader;
    const isReplay = topic !== this.#group.topic.name;
    const original = isReplay ? { ...readLetter(record).original, replay: record.offset } : { partition, record };
    const taken = { assignment, window, entry, original };
    const decoded = decodeBody(this.#group.codec, record.value);
    entry.attempts++;
    entry.held = true;
    if ("value" in decoded) this.push(new Message(decoded.value, taken, this.#settle));
    else if (isKeyMissing(decoded.error)) {
      warnKeyMissing(this.#group.cluster.progress.clock, this.#group.description, decoded.error);
      void this.#settle(taken, { type: "retry", delayMs: MISSING_KEY_DELAY_MS, isUncounted: true });
    } else
      this.#giveUp(taken, decoded.reason, decoded.error).then(
        () => this.#fill(),
        (error: unknown) => (hasCode(error, "FENCED") ? this.#fill() : assignment.fail(error)),
      );
  }

  readonly #settle: Settle = (taken, how) => {
    const { assignment, window, entry } = taken;
    if (!assignment.isValid) throw sessionExpired(this.#group.description);
    entry.held = false;
    this.#blocked.settled(window, entry.record.offset);
    if (how.type === "ack") return this.#finish(taken);
    if (how.type === "reject") return this.#deadLetter(taken, how.reason);
    if (how.isUncounted === true) entry.attempts--;
    else if (entry.attempts >= this.#group.attempts)
      return this.#giveUp(taken, `not acknowledged after ${entry.attempts} attempts`);
    if (how.delayMs <= 0) return window.requeue(entry);
    // Unlike a single timer, an `OperationContext` can wait longer than 24 days.
    const delayCtx = new OperationContext(nodeClock, { timeoutMs: how.delayMs }, assignment.lifetimeCtx);
    delayCtx.onEnd(() => {
      delayCtx[Symbol.dispose]();
      window.requeue(entry);
      this.#fill();
    });
  };

  #finish({ assignment, window, entry }: Taken): Promise<void> | void {
    window.finish(entry);
    if (!this.#settings.awaitsCommits) return assignment.commitSoon();
    return assignment.commit().catch((error: unknown) => {
      throw isRebalance(error) ? revoked(this.#group.description) : error;
    });
  }

  /** Dead-letters a message that the application has not rejected, and reports it. */
  async #giveUp(taken: Taken, reason: string, error?: unknown): Promise<void> {
    await this.#deadLetter(taken, reason);
    this.#reportLetter(taken, reason, error);
  }

  #reportLetter({ entry, original }: Taken, reason: string, error?: unknown): void {
    this.failures.deadLettered(formatOffset(original.partition, original.record.offset), entry.attempts, reason, error);
  }

  async #deadLetter(taken: Taken, reason: string): Promise<void> {
    const { assignment, entry, original } = taken;
    const sealed = sealReason(encryptionOf(this.#group.codec), reason, MAX_SEALED_REASON_BYTES);
    const record = letterRecord({ original, reason: sealed, attempts: entry.attempts });
    entry.held = false;
    try {
      await this.#writeLetter(assignment, record);
    } catch (error) {
      if (!this.#settings.awaitsCommits) {
        this.#retryLetter(taken, record, reason, error).catch((fatal: unknown) => assignment.fail(fatal));
        throw fenced(`the message ${formatOffset(original.partition, original.record.offset)}`);
      }
      // The caller gets the error. If the consumer continues, it joins again and receives the message again.
      if (!assignment.lifetimeCtx.isDone && !outlasts(error, this.#hasWrittenLetter)) this.fail(error);
      assignment.fail(error);
      throw hasCode(error, "UNAVAILABLE") ? revoked(this.#group.description) : error;
    }
    await this.#finish(taken);
  }

  async #writeLetter(assignment: Assignment, record: KafkaRecord): Promise<void> {
    const { lifetimeCtx } = assignment;
    const reading =
      this.#earlierLetters.get(assignment) ?? this.#settings.deadLetters.index(lifetimeCtx).catch(() => null);
    this.#earlierLetters.set(assignment, reading);
    const earlier = await reading;
    lifetimeCtx.throwIfDone();
    // The key may belong to a message of a deleted topic, whose letter is its last copy.
    if (earlier === null || earlier.wouldReplaceOther(record)) record = withUniqueKey(record);
    await lifetimeCtx.race(this.#group.producer(this.#group.deadTopic).send(record));
    this.#hasWrittenLetter = true;
  }

  /**
   * Retries a processor's dead letter after any error, because an operator can fix each without a restart. Meanwhile
   * the message blocks its key and the committed offset, but no handler.
   */
  async #retryLetter(taken: Taken, record: KafkaRecord, reason: string, error: unknown): Promise<void> {
    const { assignment, entry, original } = taken;
    const offset = formatOffset(original.partition, original.record.offset);
    for (;;) {
      assignment.lifetimeCtx.throwIfDone();
      this.#progress.failed(entry, letterRefused(offset, error));
      await assignment.lifetimeCtx.sleep(DEAD_LETTER_RETRY_MS);
      try {
        await this.#writeLetter(assignment, record);
        break;
      } catch (refusal) {
        error = refusal;
      }
    }
    this.#progress.succeeded(entry);
    await this.#finish(taken);
    this.#reportLetter(taken, reason);
    this.#fill();
  }
}
