/**
 * The receive buffer and life cycle of a broker's consumer.
 *
 *     first receive ─▶ start()      close or fail ─▶ stop(unused) ─▶ last received message is over ─▶ release()
 */
import type { QuorateError } from "../../../errors.ts";
import { checkOptions } from "../../../shared/arguments/check.ts";
import { LONGEST_TIMER_MS } from "../../../shared/arguments/times.ts";
import { nodeClock } from "../../../shared/node/clock.ts";
import { OperationContext } from "../../context/operation-context.ts";
import type { MessageConsumer } from "../../work/interfaces.ts";
import { firstReceive, RECEIVE } from "../../work/option-rules.ts";
import type { ReceiveOptions } from "../../work/queue/consumer.ts";
import { InFlightMap } from "./in-flight-map.ts";
import type { BrokerMessage } from "./message.ts";

export abstract class BrokerConsumer<Message extends BrokerMessage> implements MessageConsumer<Message> {
  /** Prefetched messages, oldest first. */
  #ready: Message[] = [];
  /** Prefetched and received messages that are not over. */
  readonly #held = new InFlightMap<Message, true>();
  /** Pending `receive` calls, oldest first. */
  readonly #receivers: (() => void)[] = [];
  readonly #reports: unknown[] = [];
  #keepAlive: { cancel(): void } | null = null;
  #isStarted = false;
  #failure: { readonly error: unknown } | null = null;
  #stopped: Promise<void> | null = null;
  #released: Promise<void> | null = null;

  /** Starts fetching. */
  protected abstract start(): void;

  /** Stops fetching and returns `unused` to the broker. Must not wait for received messages. */
  protected abstract stop(unused: readonly Message[]): Promise<void>;

  /** Frees the consumer's resources. Errors are ignored: the broker redelivers whatever was not settled. */
  protected abstract release(): Promise<void>;

  /** Called whenever a message is over, until the consumer closes. */
  protected onCapacity?(): void;

  /** Whether the consumer has stopped fetching. */
  get closing(): boolean {
    return this.#stopped !== null;
  }

  /** Number of prefetched or received messages that are not settled. */
  get held(): number {
    return this.#held.size;
  }

  async receive(given?: ReceiveOptions): Promise<readonly Message[]> {
    const { max = 1, ...options } = checkOptions("consumer.receive", given, RECEIVE);
    using ctx = new OperationContext(nodeClock, this.#isStarted ? options : firstReceive(options));
    for (;;) {
      const taken = this.#take(max);
      if (taken.length > 0 || this.closing) return taken;
      const { promise, resolve } = this.#enlist();
      try {
        await ctx.race(promise);
      } catch (error) {
        // If this call was already woken for a message, the next receiver takes that message.
        this.#wake(Math.max(0, this.#receivers.indexOf(resolve)));
        throw error;
      }
    }
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Message, void, undefined> {
    for (;;) {
      const message = this.poll();
      if (message !== undefined) yield message;
      else if (this.closing) return;
      else await this.#enlist().promise;
    }
  }

  async close(): Promise<void> {
    if (this.#stopped === null) {
      const unused = this.#ready.splice(0).filter(({ held }) => held);
      this.#stopped = Promise.resolve().then(() => (this.#isStarted ? this.stop(unused) : undefined));
      for (const message of unused) message.lose();
      while (this.#receivers.length > 0) this.#wake(0);
    }
    await Promise.all([this.#stopped, this.#releaseIfIdle()]);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
    await Promise.allSettled(this.#held.keys().map((message) => message.retry()));
  }

  /** Buffers a message. Returns false, without taking it, if the consumer is closing. */
  protected push(message: Message): boolean {
    if (this.closing) return false;
    this.#held.set(message, true);
    message.whenOver(() => {
      this.#held.delete(message);
      if (!this.closing) this.onCapacity?.();
      return this.#releaseIfIdle();
    });
    this.#ready.push(message);
    this.#wake(0);
    return true;
  }

  /** Aborts the messages that the broker has taken back. */
  protected loseAll(reason?: QuorateError, filter: (message: Message) => boolean = () => true): void {
    for (const message of this.#held.keys().filter(filter)) message.lose(reason);
    this.#ready = this.#ready.filter(({ held }) => held);
  }

  /** Closes the consumer, and makes every pending and later `receive` throw `error`. */
  protected fail(error: unknown): void {
    if (this.closing) return;
    this.#failure = { error };
    // The receivers get `error`, which is more useful than a failure to stop after it.
    this.close().catch(() => undefined);
  }

  /** Makes one `receive` throw `error`. The consumer continues. */
  protected report(error: unknown): void {
    this.#reports.push(error);
    this.#wake(0);
  }

  /** Returns the oldest prefetched message, if any, without waiting. */
  poll(): Message | undefined {
    if (!this.#isStarted && !this.closing) {
      this.#isStarted = true;
      this.start();
    }
    if (this.#reports.length > 0) throw this.#reports.shift();
    if (this.#failure !== null) throw this.#failure.error;
    for (;;) {
      const message = this.#ready.shift();
      if (message === undefined || message.held) return message;
    }
  }

  #take(max: number): readonly Message[] {
    const taken: Message[] = [];
    while (taken.length < max) {
      const message = this.poll();
      if (message === undefined) break;
      taken.push(message);
    }
    return taken;
  }

  #enlist(): PromiseWithResolvers<void> {
    const woken = Promise.withResolvers<void>();
    this.#receivers.push(woken.resolve);
    if (this.#keepAlive === null) this.#stayAlive();
    return woken;
  }

  /** A waiting receiver keeps the process alive, even while there is no connection. */
  #stayAlive(): void {
    this.#keepAlive = nodeClock.after(LONGEST_TIMER_MS, () => this.#stayAlive(), true);
  }

  #wake(index: number): void {
    if (this.#receivers.length === 0) return;
    this.#receivers.splice(index, 1)[0]?.();
    if (this.#receivers.length > 0) return;
    this.#keepAlive?.cancel();
    this.#keepAlive = null;
  }

  #releaseIfIdle(): Promise<void> | undefined {
    if (this.#stopped === null || this.#held.size > 0 || !this.#isStarted) return undefined;
    this.#released ??= Promise.allSettled([this.#stopped])
      .then(() => this.release())
      .catch(() => undefined);
    return this.#released;
  }
}
