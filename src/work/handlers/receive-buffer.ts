/**
 * The buffer between a consumer's fetch loop and the application. Queue, topic and broker consumers all use it.
 *
 *     push ─▶ messages, oldest first ─▶ receive / for await / poll
 *             waiting receivers, oldest first: each message wakes one, `close` and `fail` wake all
 *
 * A receiver gets the first of these that applies: a reported error, buffered messages, the failure, or the end of the
 * stream. A woken receiver takes its messages itself, so one that times out or is aborted never loses a message.
 */

import type { CallOptions } from "../../client/connection/store.ts";
import { OperationContext } from "../../client/context/operation-context.ts";
import type { Clock } from "../../environment.ts";
import { checkOptions } from "../../shared/arguments/check.ts";
import { MAX_TIMER_MS } from "../../shared/arguments/times.ts";
import { RECEIVE } from "../checks/option-rules.ts";

/**
 * The timeout of the first `receive` with `timeoutMs: 0`. That call starts the consumer, so it must wait for a fetch.
 * Later calls with `timeoutMs: 0` take only buffered messages.
 */
const FIRST_FETCH_MS = 1_000;

export interface ReceiveBufferOptions<Message> {
  /** Starts fetching. Called once, when the application first asks for a message. */
  readonly start: () => void;
  /** Called whenever the application asks for a message, whether or not one is buffered. */
  readonly onPoll?: () => void;
  /** Called with each message just before the application gets it. */
  readonly onTake?: (message: Message) => void;
  /** Called when a receiver starts to wait. */
  readonly onWait?: () => void;
  /** Whether a waiting receiver keeps the process alive; default false. */
  readonly keepAlive?: boolean;
}

/** A FIFO buffer of prefetched messages. Messages whose `held` becomes false while they are buffered are skipped. */
export class ReceiveBuffer<Message extends { readonly held: boolean }> {
  readonly #clock: Clock;
  readonly #options: ReceiveBufferOptions<Message>;
  #messages: Message[] = [];
  readonly #receivers: (() => void)[] = [];
  readonly #reports: unknown[] = [];
  readonly #closed = new AbortController();
  #failure: { readonly error: unknown } | null = null;
  #isStarted = false;
  #formsBatches = false;
  #filledAt = 0;
  #hasBacklog = false;
  #keepAliveTimer: { cancel(): void } | null = null;

  constructor(clock: Clock, options: ReceiveBufferOptions<Message>) {
    this.#clock = clock;
    this.#options = options;
  }

  /** Number of buffered messages, including those that are no longer held. */
  get size(): number {
    return this.#messages.length;
  }

  get oldest(): Message | undefined {
    return this.#messages[0];
  }

  /** Whether a batch handler takes the messages, with `peek` and `take`. */
  get formsBatches(): boolean {
    return this.#formsBatches;
  }

  /** For a batch handler: when the buffer was last empty. */
  get filledAt(): number {
    return this.#filledAt;
  }

  /** For a batch handler: whether the latest fetch suggests that more messages arrive as soon as there is capacity. */
  get hasBacklog(): boolean {
    return this.#hasBacklog;
  }

  setBacklog(hasBacklog: boolean): void {
    if (!this.#formsBatches || hasBacklog === this.#hasBacklog) return;
    this.#hasBacklog = hasBacklog;
    if (!hasBacklog) this.wakeAll();
  }

  /** The number of receivers that would start a message at once. */
  get waitingReceivers(): number {
    return this.#formsBatches ? 0 : this.#receivers.length;
  }

  get hasWaitingReceivers(): boolean {
    return this.#receivers.length > 0;
  }

  /** Aborted when the buffer is closed. */
  get signal(): AbortSignal {
    return this.#closed.signal;
  }

  get isClosed(): boolean {
    return this.#closed.signal.aborted;
  }

  get hasFailed(): boolean {
    return this.#failure !== null;
  }

  /**
   * Waits for a message, then returns up to `max` messages. Returns none once the buffer is closed.
   * @throws QuorateError `INVALID_ARGUMENT`, `TIMEOUT`, `ABORTED`, or an error given to `report` or `fail`
   */
  async receive(given: CallOptions & { readonly max?: number } = {}): Promise<readonly Message[]> {
    const { max = 1, ...options } = checkOptions("consumer.receive", given, RECEIVE);
    const needsFetch = !this.#isStarted && options.timeoutMs === 0;
    let batch = this.#takeBatch(max);
    if (batch.length > 0) return batch;
    using ctx = new OperationContext(this.#clock, needsFetch ? { ...options, timeoutMs: FIRST_FETCH_MS } : options);
    while (batch.length === 0) {
      this.throwIfFailed();
      if (this.isClosed) break;
      await this.#waitForWakeUp(ctx);
      batch = this.#takeBatch(max);
    }
    return batch;
  }

  /** Yields messages one at a time until the buffer is closed. */
  async *[Symbol.asyncIterator](): AsyncGenerator<Message, void, undefined> {
    for (;;) {
      const message = this.poll();
      if (message !== undefined) {
        yield message;
        continue;
      }
      this.throwIfFailed();
      if (this.isClosed) return;
      await new Promise<void>((resolve) => this.#addReceiver(resolve));
    }
  }

  /**
   * Returns the oldest message, if any, without waiting. Throws an error given to `report`, but not one given to
   * `fail`.
   */
  poll(): Message | undefined {
    this.#onDemand();
    while (this.#messages.length > 0 && !this.isClosed) {
      const message = this.#messages.shift();
      if (message?.held !== true) continue;
      this.#options.onTake?.(message);
      return message;
    }
    return undefined;
  }

  /** Like `poll`, but returns all messages, and leaves them in the buffer. */
  peek(): readonly Message[] {
    this.#formsBatches = true;
    this.#onDemand();
    this.#messages = this.#messages.filter(({ held }) => held);
    return this.isClosed ? [] : this.#messages;
  }

  /** Removes messages that `peek` has just returned, for the application. */
  take(messages: readonly Message[]): readonly Message[] {
    const chosen = new Set(messages);
    for (const message of this.remove((each) => chosen.has(each))) this.#options.onTake?.(message);
    return messages;
  }

  /** Resolves when a message arrives for this receiver, the buffer ends, or `ms` have passed, which wakes all. */
  async untilChanged(ms?: number): Promise<void> {
    const timer = ms === undefined ? null : this.#clock.after(Math.ceil(ms), () => this.wakeAll());
    await new Promise<void>((resolve) => this.#addReceiver(resolve));
    timer?.cancel();
  }

  #onDemand(): void {
    if (!this.#isStarted) {
      this.#isStarted = true;
      this.#options.start();
    }
    this.#options.onPoll?.();
    if (this.#reports.length > 0) throw this.#reports.shift();
  }

  throwIfFailed(): void {
    if (this.#failure !== null) throw this.#failure.error;
  }

  push(message: Message): void {
    if (this.#messages.push(message) === 1 && this.#formsBatches) this.#filledAt = this.#clock.now();
    this.#wakeReceiver(0);
  }

  /** Removes and returns the matching messages, oldest first. By default all match. */
  remove(matches: (message: Message) => boolean = () => true): Message[] {
    const removed: Message[] = [];
    const remaining: Message[] = [];
    for (const message of this.#messages) (matches(message) ? removed : remaining).push(message);
    this.#messages = remaining;
    return removed;
  }

  /** Removes and returns up to `count` matching messages, newest first. */
  removeNewest(count: number, matches: (message: Message) => boolean): Message[] {
    const removed: Message[] = [];
    for (let index = this.#messages.length - 1; index >= 0 && removed.length < count; index--) {
      if (matches(this.#messages[index] as Message)) removed.push(...this.#messages.splice(index, 1));
    }
    return removed;
  }

  /** Makes one receiver throw `error`. Later receivers get messages again. */
  report(error: unknown): void {
    this.#reports.push(error);
    this.#wakeReceiver(0);
  }

  /** Makes every receiver that finds no message throw `error`. Does not close the buffer. */
  fail(error: unknown): void {
    this.#failure = { error };
    this.wakeAll();
  }

  /** Ends the stream. Buffered messages are no longer returned; the consumer must `remove` and release them. */
  close(): void {
    this.#closed.abort();
    this.wakeAll();
  }

  /**
   * Closes the buffer immediately, with `failure` if given. Receivers that are already waiting are woken only after
   * `cleanUp` has finished.
   */
  async shutDown(failure: { readonly error: unknown } | null, cleanUp: () => Promise<void>): Promise<void> {
    if (failure !== null) this.#failure = failure;
    this.#closed.abort();
    try {
      await cleanUp();
    } finally {
      this.wakeAll();
    }
  }

  #takeBatch(max: number): readonly Message[] {
    const batch: Message[] = [];
    while (batch.length < max) {
      const message = this.poll();
      if (message === undefined) break;
      batch.push(message);
    }
    return batch;
  }

  async #waitForWakeUp(ctx: OperationContext): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#addReceiver(resolve);
    try {
      await ctx.race(promise);
    } catch (error) {
      // Removes this receiver. If a message has already woken it, the next receiver is woken for that message instead.
      this.#wakeReceiver(Math.max(0, this.#receivers.indexOf(resolve)));
      throw error;
    }
  }

  #addReceiver(wake: () => void): void {
    this.#receivers.push(wake);
    if (this.#options.keepAlive === true && this.#keepAliveTimer === null) this.#keepProcessAlive();
    this.#options.onWait?.();
  }

  #keepProcessAlive(): void {
    this.#keepAliveTimer = this.#clock.after(MAX_TIMER_MS, () => this.#keepProcessAlive(), true);
  }

  #wakeReceiver(index: number): void {
    if (this.#receivers.length === 0) return;
    this.#receivers.splice(index, 1)[0]?.();
    if (this.#receivers.length > 0) return;
    this.#keepAliveTimer?.cancel();
    this.#keepAliveTimer = null;
  }

  /** Makes all waiting receivers check again. */
  wakeAll(): void {
    while (this.#receivers.length > 0) this.#wakeReceiver(0);
  }
}
