/**
 * The base class of a message broker's consumer. Subclasses implement the steps of this life cycle:
 *
 *     first receive ─▶ start()
 *     close or fail ─▶ stop(unused) ─▶ last received message is settled or lost ─▶ release()
 */

import { LONG_GRACE_MS, SHORT_GRACE_MS } from "../client/context/grace.ts";
import type { QuorateError } from "../errors.ts";
import { nodeClock } from "../shared/node/clock.ts";
import type { MessageConsumer, ReceiveOptions } from "../work/api/interfaces.ts";
import type { Policy, ShutdownEvent } from "../work/handlers/attempts/life-cycle.ts";
import type { MessageFailures } from "../work/handlers/message-failures.ts";
import { ReceiveBuffer } from "../work/handlers/receive-buffer.ts";
import { endsWithin, interruptAll } from "../work/handlers/shutdown.ts";
import { InFlightList } from "./in-flight-list.ts";
import type { BrokerMessage } from "./message.ts";

export abstract class BrokerConsumer<Message extends BrokerMessage> implements MessageConsumer<Message> {
  readonly #buffer = new ReceiveBuffer<Message>(nodeClock, {
    start: () => {
      if (this.closing) return;
      this.#isStarted = true;
      this.start();
    },
    onWait: () => this.onWait?.(),
    // While the broker is unreachable, no connection keeps the process alive.
    keepAlive: true,
  });
  /** Prefetched and received messages that have not been settled or lost. */
  readonly #held = new InFlightList<Message>();
  /** The held messages that `takeBuffered` has returned. */
  readonly #taken = new WeakSet<Message>();
  #isStarted = false;
  #onShutdown: Policy["onShutdown"] = "manual";
  /** Resolves when the consumer is closing and holds no message. */
  readonly #idle = Promise.withResolvers<void>();
  #stopped: Promise<void> | null = null;
  #released: Promise<void> | null = null;

  /** Reports the messages that this consumer or its processor fails. */
  abstract readonly failures: MessageFailures;

  /** Starts fetching. */
  protected abstract start(): void;

  /** Stops fetching and returns `unused` to the broker. Must not wait for received messages. */
  protected abstract stop(unused: readonly Message[]): Promise<void>;

  /** Frees the consumer's resources. Errors are ignored: the broker redelivers whatever was not settled. */
  protected abstract release(): Promise<void>;

  /** Called whenever a message is settled or lost, until the consumer closes. */
  protected onCapacity?(message: Message): void;

  /** Called when a receiver finds no message and starts to wait. */
  protected onWait?(): void;

  /** Whether the consumer has stopped fetching. */
  get closing(): boolean {
    return this.#stopped !== null;
  }

  /** Number of prefetched or received messages that are not settled. */
  get held(): number {
    return this.#held.size;
  }

  /** Number of receivers that wait for a message. */
  protected get waiting(): number {
    return this.#buffer.waitingReceivers;
  }

  /** Number of prefetched messages. */
  protected get buffered(): number {
    return this.#buffer.size;
  }

  protected get oldestBuffered(): Message | undefined {
    return this.#buffer.oldest;
  }

  /** Removes the prefetched messages from the buffer. They stay held until they are lost or pushed again. */
  protected takeBuffered(): Message[] {
    const messages = this.#buffer.remove().filter(({ held }) => held);
    for (const message of messages) this.#taken.add(message);
    return messages;
  }

  receive(given?: ReceiveOptions): Promise<readonly Message[]> {
    return this.#buffer.receive(given);
  }

  [Symbol.asyncIterator](): AsyncGenerator<Message, void, undefined> {
    return this.#buffer[Symbol.asyncIterator]();
  }

  /** @internal Yields the messages to a processor. */
  unstarted(onShutdown: Policy["onShutdown"] = "default"): AsyncIterable<Message> {
    this.#onShutdown = onShutdown;
    return this.#buffer;
  }

  async close(): Promise<void> {
    if (this.#stopped === null) {
      const unused = this.takeBuffered();
      this.#stopped = Promise.resolve().then(() => (this.#isStarted ? this.stop(unused) : undefined));
      for (const message of unused) message.lose();
      this.#buffer.close();
    }
    await Promise.all([this.#stopped, this.#releaseIfIdle()]);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
    await Promise.allSettled(this.#held.values().map((message) => message.retry()));
  }

  /** Buffers a message. Returns false, without taking it, if the consumer is closing. */
  protected push(message: Message): boolean {
    if (this.closing) return false;
    if (!this.#taken.has(message)) this.#hold(message);
    this.#buffer.push(message);
    return true;
  }

  #hold(message: Message): void {
    const entry = this.#held.add(message);
    message.onEnd(() => {
      this.#held.remove(entry);
      if (!this.closing) this.onCapacity?.(message);
      return this.#releaseIfIdle();
    });
  }

  /**
   * Marks the held messages that match `filter` as lost, because the broker has taken them back, and removes them from
   * the buffer.
   */
  protected loseAll(reason?: QuorateError, filter: (message: Message) => boolean = () => true): void {
    for (const message of this.#held.values().filter(filter)) message.lose(reason);
    this.#buffer.remove(({ held }) => !held);
  }

  /** Closes the consumer, and makes every pending and later `receive` throw `error`. */
  protected fail(error: unknown): void {
    if (this.closing) return;
    this.#buffer.fail(error);
    // Ignore errors from `close`. The receivers get `error`, which is more useful.
    this.close().catch(() => undefined);
  }

  /** @internal See `ActiveConsumer`. */
  interruptAttempts(event: ShutdownEvent, reason: QuorateError, attempts: number): void {
    interruptAll(this.#held.values(), {
      event,
      reason,
      onShutdown: this.#onShutdown,
      failures: this.failures,
      attempts,
    });
  }

  /** Ends the attempts of a closing client, as `../work/handlers/shutdown.ts` describes. */
  protected async interrupt(reason: QuorateError, maxAttempts: number): Promise<void> {
    this.fail(reason);
    const isIdleWithin = (timeoutMs: number): Promise<boolean> =>
      endsWithin(nodeClock, this.#idle.promise, { timeoutMs });
    if (this.held === 0 || (await isIdleWithin(SHORT_GRACE_MS))) return;
    this.interruptAttempts("shortGrace", reason, maxAttempts);
    if (await isIdleWithin(LONG_GRACE_MS - SHORT_GRACE_MS)) return;
    this.interruptAttempts("longGrace", reason, maxAttempts);
    await isIdleWithin(LONG_GRACE_MS);
    this.loseAll(reason);
  }

  /** Makes one `receive` throw `error`. The consumer continues. */
  protected report(error: unknown): void {
    this.#buffer.report(error);
  }

  /** Returns the oldest prefetched message, if any, without waiting. */
  poll(): Message | undefined {
    const message = this.#buffer.poll();
    if (message === undefined) this.#buffer.throwIfFailed();
    return message;
  }

  #releaseIfIdle(): Promise<void> | undefined {
    if (this.#stopped === null || this.#held.size > 0 || !this.#isStarted) return undefined;
    this.#idle.resolve();
    this.#released ??= Promise.allSettled([this.#stopped])
      .then(() => this.release())
      .catch(() => undefined);
    return this.#released;
  }
}
