/**
 * A member of a consumer group. It claims its share of the partitions and delivers their messages, in order for each
 * key.
 *
 *     group membership ─▶ assign partitions ─▶ claim and consume (`partition-consumer.ts`) ─▶ buffer ─▶ receive / for await
 *     partition reassigned ─▶ wait until in-flight messages are settled ─▶ release
 *
 * The assignment (`balanceShares`) is only a hint, and the claims determine ownership. If the session is lost, the
 * consumer loses all its partitions and messages, and rejoins with the next session.
 */

import { Backoff } from "../../client/connection/backoff.ts";
import type { CallOptions } from "../../client/connection/store.ts";
import { reasonOf } from "../../client/context/error-message.ts";
import { hasCode, OperationContext } from "../../client/context/operation-context.ts";
import type { Encryption } from "../../client/kv/encryption.ts";
import { type KeyRange, listAndWatch, type RangeState } from "../../client/kv/list-and-watch.ts";
import { isAbsent, prefixEnd, prefixRange, putOp } from "../../client/kv/requests.ts";
import { balanceShares } from "../../client/placement/shares.ts";
import { clientClosed } from "../../client/session/errors.ts";
import type { Session, SessionSource } from "../../client/session/session.ts";
import { TxnBatcher } from "../../client/session/txn-batcher.ts";
import type { QuorateError } from "../../errors.ts";
import { checkOptions, type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { MAX_DEFERRAL_MS } from "../../shared/arguments/times.ts";
import { outsideTrace } from "../../shared/tracing/context.ts";
import type { ByteString, Compare, KeyValue } from "../../shared/wire/kv.ts";
import { messagesLost } from "../checks/errors.ts";
import { pollInterval, prefetchCount } from "../checks/option-rules.ts";
import { isKeyMissing, MISSING_KEY_DELAY_MS, warnKeyMissing } from "../encryption/message-encryption.ts";
import type { Policy, ShutdownEvent } from "../handlers/attempts/life-cycle.ts";
import { PayloadBudget } from "../handlers/batches/payload-budget.ts";
import type { HandlerState } from "../handlers/handler-state.ts";
import { MessageFailures } from "../handlers/message-failures.ts";
import { ReceiveBuffer } from "../handlers/receive-buffer.ts";
import { warnIfLasting } from "../handlers/retried-errors.ts";
import { interruptAll, trackConsumer } from "../handlers/shutdown.ts";
import { iterateStarted, receiveStarted, Starts } from "../handlers/starts.ts";
import { isFatal } from "../queue/delivery/consumer-options.ts";
import { Claim } from "../queue/store/claim.ts";
import { requestSuspectSlot, type SuspectSlot } from "../queue/store/last-attempts.ts";
import { readChunks } from "../storage/chunks.ts";
import type { GroupLayout, TopicLayout } from "./layout.ts";
import { LossReporter, type TopicLoss } from "./loss-reporter.ts";
import { Membership } from "./membership.ts";
import { formatOffset } from "./offset.ts";
import { PartitionConsumer } from "./partition-consumer.ts";
import { TopicMessage } from "./topic-message.ts";
import { type Entry, needsIsolation } from "./window.ts";

/** Options of `TopicGroup.consumer`. */
export interface TopicConsumerOptions {
  /** Maximum number of delivered but unsettled messages; default 64. */
  readonly prefetch?: number;
  /** Polling interval in the absence of notifications; default 1000 ms. */
  readonly pollMs?: number;
  /** Called when retention has deleted unprocessed messages. If omitted, `receive` throws `MESSAGES_LOST`. */
  readonly onLost?: (loss: TopicLoss) => void;
}

export const TOPIC_CONSUMER: Spec<TopicConsumerOptions> = {
  prefetch: prefetchCount,
  pollMs: pollInterval,
  onLost: is.callback,
};

export interface TopicConsumerParts<T> {
  readonly sessions: SessionSource;
  readonly layout: TopicLayout;
  readonly group: GroupLayout;
  /** Describes the group in error messages. */
  readonly description: string;
  readonly handlers: HandlerState;
  readonly decode: (payload: ByteString) => T;
  /** See `EncryptionMark`. */
  readonly checkReadable?: ((payload: ByteString) => Promise<void> | undefined) | undefined;
  /** Encrypts the reasons of dead letters. */
  readonly encryption?: Encryption | undefined;
  readonly attempts: number;
  /** Set for a batch handler, in place of the prefetch count. */
  readonly batchCapacity?: number | undefined;
  /** Creates the group if it does not exist. */
  readonly ensureGroup: (ctx: OperationContext) => Promise<void>;
  /** Applies the topic's retention policy if a trim is due. */
  readonly trimIfDue: () => void;
}

/** Delay before a message is tried again after its delivery failed. */
const REDELIVERY_DELAY_MS = 1_000;

/** A member of a consumer group. It holds each message until it is settled by `ack`, `retry` or `reject`. */
export class TopicConsumer<T> implements AsyncDisposable {
  /** @internal Reports the messages that this consumer or its processor fails. */
  readonly failures: MessageFailures;
  readonly #parts: TopicConsumerParts<T>;
  readonly #options: Required<Omit<TopicConsumerOptions, "onLost">>;
  readonly #runs = new Map<number, PartitionConsumer>();
  readonly #buffer: ReceiveBuffer<TopicMessage<T>>;
  readonly #starts: Starts;
  readonly #payloads = new PayloadBudget();
  /** Messages that the application has received but not settled. */
  readonly #received = new Set<TopicMessage<T>>();
  /** Wakes the main loop. Null unless the loop is waiting. */
  #resume: (() => void) | null = null;
  readonly #losses: LossReporter;
  #onShutdown: Policy["onShutdown"] = "manual";
  #held = 0;
  #rotation = 0;
  #running: Promise<void> | null = null;
  #claims: ReadonlyMap<ByteString, KeyValue> = new Map();
  /** The revision that `#claims` reflects. */
  #claimsRevision = 0;
  /** The values of the membership keys, by member ID. */
  #members: ReadonlySet<string> = new Set();
  #membersRevision = 0;
  #lost: readonly KeyValue[] = [];
  #isStale = true;
  #wakeups = 0;

  /**
   * @internal Use `TopicGroup.consumer()`.
   * @throws QuorateError `INVALID_ARGUMENT`
   */
  constructor(parts: TopicConsumerParts<T>, options: TopicConsumerOptions = {}) {
    const { prefetch = 64, pollMs = 1_000, onLost } = checkOptions("group.consumer", options, TOPIC_CONSUMER);
    this.#parts = parts;
    this.failures = new MessageFailures(parts.handlers);
    this.#options = { prefetch: parts.batchCapacity ?? prefetch, pollMs };
    this.#losses = new LossReporter(parts.group, (loss) => {
      if (onLost) onLost.call(this, loss);
      else this.#buffer.report(messagesLost(parts.description, loss.count, loss.partition, loss.offset));
      this.#wake();
    });
    this.#buffer = new ReceiveBuffer(this.#clock, {
      start: () => this.#start(),
      onTake: (message) => this.#received.add(message),
    });
    this.#starts = new Starts(this.#clock, this.#buffer);
  }

  /** @internal Whether the consumer has stopped fetching. */
  get closing(): boolean {
    return this.#buffer.isClosed;
  }

  /** The partitions that this consumer currently owns. */
  get partitions(): readonly number[] {
    return [...this.#runs.keys()].sort((a, b) => a - b);
  }

  /**
   * Waits until a message is available, then returns up to `max` messages.
   * @throws QuorateError `MESSAGES_LOST` (call again to continue), `TIMEOUT`, `ABORTED`, or the consumer's fatal error
   */
  receive(options: CallOptions & { readonly max?: number } = {}): Promise<readonly TopicMessage<T>[]> {
    return receiveStarted(this.#buffer, this.#clock, options);
  }

  /** Yields messages one at a time until the consumer is closed. */
  [Symbol.asyncIterator](): AsyncGenerator<TopicMessage<T>, void, undefined> {
    return iterateStarted(this.#buffer);
  }

  /** @internal Yields messages whose attempts the caller starts, with `TopicMessage.start`. */
  unstarted(onShutdown: Policy["onShutdown"] = "default"): ReceiveBuffer<TopicMessage<T>> {
    this.#onShutdown = onShutdown;
    return this.#buffer;
  }

  /** @internal See `ActiveConsumer`. */
  interruptAttempts(event: ShutdownEvent, reason: QuorateError): boolean {
    return interruptAll(this.#received, { event, reason, onShutdown: this.#onShutdown, failures: this.failures });
  }

  /**
   * Stops fetching messages and releases the prefetched ones. Messages already received can still be settled, and their
   * partitions are not reassigned until then.
   */
  async close(): Promise<void> {
    this.#buffer.close();
    await this.#running;
  }

  /** Closes the consumer and also releases received but unsettled messages for redelivery. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
    await Promise.allSettled([...this.#received].map((message) => message.retry()));
  }

  get #clock() {
    return this.#parts.sessions.store.clock;
  }

  #start(): void {
    this.#running = outsideTrace(() => this.#run());
    const released = this.#running
      .catch(() => undefined)
      .then(() => Promise.all([...this.#runs.values()].map((run) => run.ended())));
    const stop = async (): Promise<void> => {
      if (!this.#buffer.isClosed) this.#buffer.fail(clientClosed());
      this.#buffer.close();
      this.interruptAttempts("close", clientClosed());
      await released;
    };
    const interrupt = this.interruptAttempts.bind(this);
    const holdsMessages = (): boolean => [...this.#runs.values()].some(({ claim }) => claim.held);
    const unsettled = (): Iterable<object> => this.#received;
    void released.then(trackConsumer(this.#parts.sessions, { stop, interrupt, holdsMessages, unsettled }));
  }

  /** Consumes until the consumer is closed or fails, rejoining the group with a new session whenever one is lost. */
  async #run(): Promise<void> {
    const { sessions, layout, group, ensureGroup } = this.#parts;
    const backoff = new Backoff(sessions.store.random);
    const watching = Promise.all([
      this.#follow(prefixRange(layout.wakes), ({ events }) => {
        for (const { kv } of events) this.#runs.get(Number.parseInt(kv.key.slice(layout.wakes.length), 16))?.wake();
      }),
      this.#follow(prefixRange(group.claims), ({ kvs, revision }) => {
        this.#claims = kvs;
        this.#claimsRevision = revision;
        this.#isStale = true;
      }),
      // The membership keys and loss records are adjacent, so one watch covers both.
      this.#follow({ key: group.members, rangeEnd: prefixEnd(group.allLost) }, ({ kvs, revision }) => {
        this.#membersRevision = revision;
        const members = [...kvs.values()].filter(({ key }) => key.startsWith(group.members));
        this.#members = new Set(members.map(({ key }) => key.slice(group.members.length)));
        this.#lost = [...kvs.values()].filter(({ key }) => key.startsWith(group.allLost));
        this.#isStale = true;
      }),
    ]);
    while (!this.#buffer.isClosed && !this.#buffer.hasFailed) {
      using ctx = new OperationContext(this.#clock, { signal: this.#buffer.signal });
      try {
        await ensureGroup(ctx);
        await this.#runSession(await sessions.current(ctx.callOptions()));
        backoff.reset();
      } catch (error) {
        if (this.#buffer.isClosed) break;
        // The keys of a group with too long a name never fit.
        if (isFatal(error) || hasCode(error, "REQUEST_TOO_LARGE")) this.#buffer.fail(error);
        else {
          warnIfLasting(this.#clock, this.#parts.description, "join the group or claim its partitions", error);
          await ctx.sleep(backoff.next()).catch(() => undefined);
        }
      }
    }
    for (const message of this.#buffer.remove()) message.unused();
    const released = [...this.#runs.values()].map((run) => run.releaseAndWait());
    this.#buffer.close();
    await watching;
    await Promise.all(released);
  }

  async #runSession(session: Session): Promise<void> {
    const { group, sessions, trimIfDue } = this.#parts;
    const self = `${session.id.toString(16)}.${session.nextNumber()}`;
    const batcher = new TxnBatcher(sessions.store, session, group.writers);
    using ctx = new OperationContext(this.#clock, { signal: this.#buffer.signal }, session);
    const membership = new Membership(this.#parts, batcher, self);
    await membership.join();
    this.#isStale = true;
    try {
      while (!ctx.isDone) {
        const wakeups = this.#wakeups;
        if (this.#isStale) {
          this.#isStale = false;
          await this.#rebalance(batcher, self, membership.condition);
          if (!this.#members.has(self)) await membership.onMissing(this.#membersRevision, ctx);
          for (const kv of this.#lost) await this.#losses.report(kv, this.#runs);
        }
        this.#dispatch();
        trimIfDue();
        if (wakeups === this.#wakeups) await this.#idle(ctx);
      }
    } finally {
      await membership.leave();
    }
  }

  /** Claims the unclaimed partitions that are assigned to this consumer, and releases those assigned to others. */
  async #rebalance(batcher: TxnBatcher, self: ByteString, isMember: Compare): Promise<void> {
    const { layout, group } = this.#parts;
    for (const [partition, run] of this.#runs) {
      const fence = this.#claims.get(group.claim(partition))?.createRevision ?? 0;
      // Detect a claim that was revoked, for example by a seek. The revision check excludes a new claim that the watch
      // has not reported yet.
      if (fence !== run.claim.fence && this.#claimsRevision >= run.claim.fence) run.claim.markLost();
    }
    if (!this.#members.has(self)) return;
    const owners = Array.from({ length: layout.partitions }, (_, partition) => {
      const isUnreported = (this.#runs.get(partition)?.claim.fence ?? 0) > this.#claimsRevision;
      return isUnreported ? self : this.#claims.get(group.claim(partition))?.value;
    });
    // Members that see the same keys and claims compute the same shares, so exactly one claims each partition.
    const assigned = balanceShares([...this.#members].sort(), owners);
    const wanted: number[] = [];
    for (let partition = 0; partition < layout.partitions; partition++) {
      const isOwn = assigned[partition] === self;
      const run = this.#runs.get(partition);
      if (!isOwn && run !== undefined && !run.releasing) this.#release(run);
      if (isOwn && run === undefined && !this.#claims.has(group.claim(partition))) wanted.push(partition);
    }
    await Promise.all(wanted.map((partition) => this.#claim(batcher, self, isMember, partition)));
  }

  async #claim(batcher: TxnBatcher, self: ByteString, isMember: Compare, partition: number): Promise<void> {
    const { layout, group, sessions, description } = this.#parts;
    const key = group.claim(partition);
    const result = await batcher.add({
      request: {
        // After a drop, the watch of the claims can be ahead of that of the members.
        compare: [isAbsent(key), isMember],
        success: [putOp(key, self, batcher.session.id)],
        failure: [],
      },
    });
    if (!result.succeeded) return;
    const claim = new Claim(batcher, key, result.revision, `partition ${partition} of ${description}`);
    const run = new PartitionConsumer({
      store: sessions.store,
      layout,
      group,
      partition,
      claim,
      starts: this.#starts,
      formsBatches: this.#buffer.formsBatches,
      encryption: this.#parts.encryption,
      maxAttempts: this.#parts.attempts,
      onChange: () => this.#wake(),
      onError: (error) => warnIfLasting(this.#clock, description, "read a partition or record its progress", error),
      onEnd: () => {
        if (this.#runs.get(partition) === run) this.#runs.delete(partition);
        this.#isStale = true;
        this.#wake();
      },
    });
    this.#runs.set(partition, run);
  }

  /** Releases a partition, after returning its prefetched messages that the application has not received. */
  #release(run: PartitionConsumer): void {
    for (const prefetched of this.#buffer.remove((message) => message.belongsTo(run))) prefetched.unused();
    run.release();
  }

  /** Delivers messages up to the prefetch limit, visiting the partitions round-robin. */
  #dispatch(): void {
    if (this.#buffer.isClosed) return;
    const runs = [...this.#runs.values()];
    const before = this.#held;
    this.#rotation += 1;
    for (let at = 0; at < runs.length; at++) {
      const run = runs[(at + this.#rotation) % runs.length] as PartitionConsumer;
      const capacity = Math.min(this.#options.prefetch - this.#held, Math.ceil(this.#options.prefetch / runs.length));
      if (capacity <= 0) break;
      for (const entry of run.next(capacity)) {
        this.#held += 1;
        void this.#deliver(run, entry);
      }
    }
    // A batch must fill even if all messages are in one partition.
    if (this.#buffer.formsBatches && this.#held > before) this.#dispatch();
    else this.#buffer.setBacklog(this.#held >= this.#options.prefetch);
  }

  /** @param slot the isolation that the entry has waited for */
  async #deliver(run: PartitionConsumer, entry: Entry, slot?: SuspectSlot): Promise<void> {
    const { decode, attempts } = this.#parts;
    let isSettled = false;
    let message: TopicMessage<T> | null = null;
    let freePayload: (() => void) | undefined;
    const settled = (): void => {
      if (isSettled) return;
      isSettled = true;
      freePayload?.();
      slot?.end();
      if (message !== null) this.#received.delete(message);
      this.#held -= 1;
      this.#wake();
    };
    try {
      const before = entry.attempts;
      entry.attempts += 1;
      if (before >= attempts) {
        await this.#deadLetter(run, entry, before, `delivered ${before} times and never acknowledged`);
        return settled();
      }
      // The window keeps only the suspects of one partition apart.
      if (slot === undefined && needsIsolation(entry)) {
        const isolation = before > 0 && entry.attempts >= attempts ? "exclusive" : "shared";
        const requested = requestSuspectSlot(run.claim, isolation, this.#buffer.signal);
        if (requested.granted !== undefined) {
          entry.attempts = before;
          void this.#awaitSlot(run, entry, requested);
          return settled();
        }
        slot = requested;
      }
      const { c: chunks = 0 } = entry.record.envelope;
      if (chunks > 0 && this.#buffer.formsBatches) {
        using ctx = new OperationContext(this.#clock, { signal: this.#buffer.signal }, run.claim);
        freePayload = await this.#payloads.acquire(chunks, ctx);
      }
      let payload: ByteString | undefined;
      let value: T;
      try {
        payload = await this.#payload(run, entry);
        const checking = this.#parts.checkReadable?.(payload);
        if (checking !== undefined) await checking;
        value = decode(payload);
      } catch (error) {
        // A codec's error concerns only this message, whatever its code.
        if (!run.claim.held || (payload === undefined && isFatal(error))) throw error;
        if (isKeyMissing(error)) {
          warnKeyMissing(this.#clock, this.#parts.description, error);
          await run.postpone(entry, MISSING_KEY_DELAY_MS);
          return settled();
        }
        await this.#deadLetter(run, entry, entry.attempts, `the message cannot be read: ${reasonOf(error)}`, error);
        return settled();
      }
      message = new TopicMessage(run, entry, value, settled);
      if (this.#buffer.isClosed || run.releasing) return message.unused();
      this.#buffer.push(message);
    } catch (error) {
      entry.attempts -= 1;
      if (run.claim.held) run.requeue(entry, REDELIVERY_DELAY_MS);
      settled();
      if (!isFatal(error))
        return warnIfLasting(this.#clock, this.#parts.description, "deliver or dead-letter a message", error);
      this.#wake();
      this.#buffer.fail(error);
    }
  }

  /**
   * Lets new messages pass a suspect until its slot is granted. If they then leave it no capacity, it gives the slot up,
   * and requests another when they are settled.
   */
  async #awaitSlot(run: PartitionConsumer, entry: Entry, slot: SuspectSlot): Promise<void> {
    run.deferSuspects(entry);
    const isGranted = (await slot.granted) === true;
    run.resumeSuspects();
    const [next] = isGranted && !this.#buffer.isClosed && this.#held < this.#options.prefetch ? run.next(1) : [];
    if (next !== entry) slot.end();
    this.#wake();
    if (next === undefined) return;
    this.#held += 1;
    await this.#deliver(run, next, next === entry ? slot : undefined);
  }

  async #deadLetter(
    run: PartitionConsumer,
    entry: Entry,
    attempts: number,
    reason: string,
    error?: unknown,
  ): Promise<void> {
    await run.deadLetter(entry, reason, []);
    this.failures.deadLettered(formatOffset(run.partition, entry.offset), attempts, reason, error);
  }

  async #payload(run: PartitionConsumer, { record }: Entry): Promise<ByteString> {
    if (record.decodeError !== null) throw record.decodeError;
    const { c: count = 0, t: messageId = "" } = record.envelope;
    if (count === 0) return record.payload;
    return await readChunks((request) => run.claim.read(request), this.#parts.layout.chunks(messageId), count);
  }

  async #follow(range: KeyRange, onChange: (state: RangeState) => void): Promise<void> {
    try {
      for await (const state of listAndWatch(this.#parts.sessions.store, range, { signal: this.#buffer.signal })) {
        onChange(state);
        this.#wake();
      }
    } catch (error) {
      if (!this.#buffer.hasFailed) this.#buffer.fail(error);
      this.#buffer.close();
    }
  }

  /** Waits until the loop is woken, a retry is due or the poll interval has passed. */
  async #idle(ctx: OperationContext): Promise<void> {
    const now = this.#clock.now();
    const { random } = this.#parts.sessions.store;
    const poll = this.#options.pollMs * (0.75 + random.uint32() / 2 ** 33);
    const retryMs = Math.min(...[...this.#runs.values()].map((run) => run.nextDue(now) - now + 1));
    const ms = Math.max(1, Math.min(poll, retryMs));
    const timer = this.#clock.after(ms, () => {
      if (ms >= poll) {
        this.#isStale = true;
        for (const run of this.#runs.values()) run.wake();
      }
      this.#wake();
    });
    // The loop also trims old messages, which depends on the time alone.
    timer.deferrable?.({ unchangedMs: 0, withinMs: Math.min(retryMs, MAX_DEFERRAL_MS) });
    try {
      await this.#waitForWakeup(ctx);
    } finally {
      timer.cancel();
    }
  }

  /** Waits until `#wake` is called. */
  async #waitForWakeup(ctx: OperationContext): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#resume = resolve;
    try {
      await ctx.race(promise);
    } finally {
      this.#resume = null;
    }
  }

  /** Makes the main loop run another iteration. */
  #wake(): void {
    this.#wakeups += 1;
    this.#resume?.();
  }
}
