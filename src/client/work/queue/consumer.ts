/**
 * The public consumer of a queue, and its life cycle. It claims up to `prefetch` messages ahead of their use, and holds
 * them on its session's lease until they are settled. Each stage has its own file:
 *
 *     fetcher ─▶ dispatcher ─▶ deliverer ─▶ receive buffer ─▶ receive / for await ─▶ ack, retry, reject
 *     claims     starts        decodes                                                        │
 *        ▲       attempts                                                                     │
 *        └───────────────────────── prefetch window: a slot is free ◀─────────────────────────┘
 *
 * When the session is lost, so is every held message (`Delivery.signal`), and the consumer continues with a new session.
 */

import { checkOptions } from "../../../shared/arguments/check.ts";
import { Backoff } from "../../connection/backoff.ts";
import { OperationContext } from "../../context/operation-context.ts";
import { MessageFailures } from "../message-failures.ts";
import { ReceiveBuffer } from "../receive-buffer.ts";
import {
  CONSUMER,
  type ConsumerOptions,
  type ConsumerParts,
  isFatal,
  type ReceiveOptions,
} from "./consumer-options.ts";
import { Deliverer } from "./deliverer.ts";
import type { Delivery } from "./delivery.ts";
import { Dispatcher } from "./dispatcher.ts";
import { Fetcher } from "./fetcher.ts";
import { Partitions } from "./partitions.ts";
import { PauseState } from "./pause.ts";
import { PrefetchWindow } from "./prefetch-window.ts";

export type { ConsumerOptions, ReceiveOptions };

/** Receives queue messages singly or in batches, and holds each until it is settled by `ack`, `retry` or `reject`. */
export class Consumer<T> implements AsyncDisposable {
  /** @internal Reports the messages that this consumer or its processor fails. */
  readonly failures: MessageFailures;
  readonly #queue: ConsumerParts<T>;
  readonly #partitions: Partitions;
  readonly #buffer: ReceiveBuffer<Delivery<T>>;
  readonly #window: PrefetchWindow;
  readonly #deliverer: Deliverer<T>;
  readonly #fetcher: Fetcher;
  /** The promise of the running fetch loop. Null until the application first asks for a message. */
  #running: Promise<void> | null = null;

  /**
   * @internal Use `queue.consumer()`.
   * @throws QuorateError `INVALID_ARGUMENT`
   */
  constructor(queue: ConsumerParts<T>, options: ConsumerOptions = {}) {
    options = checkOptions("queue.consumer", options, CONSUMER);
    const { prefetch = 16, visibilityMs = Number.POSITIVE_INFINITY, pollMs = 1_000 } = options;
    const { store } = queue.sessions;
    const { clock } = store;
    const pause = new PauseState(store, queue.layout.paused);
    const partitions = new Partitions(queue.layout.partitions, clock.now());
    const wakeFetcher = (): void => this.#fetcher.wake();
    const buffer = new ReceiveBuffer<Delivery<T>>(clock, {
      start: () => {
        this.#running = this.#run();
      },
      onPoll: () => this.#window.recordDemand(),
      onTake: (delivery) => delivery.markReceived(),
      onWait: wakeFetcher,
    });
    const onFatalError = (error: unknown): void => {
      wakeFetcher();
      buffer.fail(error);
    };
    const window = new PrefetchWindow({ clock, buffer, capacity: prefetch, visibilityMs, onCapacity: wakeFetcher });
    this.failures = new MessageFailures(clock, queue.description);
    const deliverer = new Deliverer({ failures: this.failures, queue, buffer, pause, visibilityMs, onFatalError });
    const dispatcher = new Dispatcher({ queue, window, deliverer, pause, signal: buffer.signal });
    this.#fetcher = new Fetcher({ queue, buffer, window, dispatcher, partitions, pause, pollMs });
    this.#queue = queue;
    this.#partitions = partitions;
    this.#buffer = buffer;
    this.#window = window;
    this.#deliverer = deliverer;
  }

  /** Whether the consumer has stopped claiming messages. */
  get closing(): boolean {
    return this.#buffer.isClosed;
  }

  /** Number of messages that the consumer holds. */
  get held(): number {
    return this.#window.inFlight;
  }

  /**
   * Waits until a message is available, then returns up to `max` messages.
   * @throws QuorateError `TIMEOUT`, `ABORTED`, or the error that stopped the consumer
   */
  receive(given: ReceiveOptions = {}): Promise<readonly Delivery<T>[]> {
    return this.#buffer.receive(given);
  }

  /** Yields messages one at a time until the consumer is closed. */
  [Symbol.asyncIterator](): AsyncGenerator<Delivery<T>, void, undefined> {
    return this.#buffer[Symbol.asyncIterator]();
  }

  /** @internal Returns a prefetched message, if any, without waiting. */
  poll(): Delivery<T> | undefined {
    return this.#buffer.poll();
  }

  /** @internal Sets the prefetch count, which processors adapt to their handlers' speed. Releases any surplus. */
  aim(prefetch: number): void {
    this.#window.resize(prefetch);
  }

  /**
   * @internal Returns how many known consumers rank before this one for `key` in rendezvous hashing. Consumers may
   * briefly disagree on the ranking.
   */
  rankFor(key: string): number {
    return this.#partitions.rankFor(key);
  }

  /**
   * Stops claiming messages and releases the prefetched ones. Messages already received remain held until they are
   * settled.
   */
  async close(): Promise<void> {
    this.#buffer.close();
    await this.#running;
  }

  /** Closes the consumer and also releases received but unsettled messages for redelivery. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
    await Promise.allSettled(this.#deliverer.unsettled().map((delivery) => delivery.retry()));
  }

  /** Runs the fetch loop in one session after another, until the consumer closes or fails. */
  async #run(): Promise<void> {
    const { sessions, checkSettings } = this.#queue;
    const buffer = this.#buffer;
    const backoff = new Backoff(sessions.store.random);
    const watching = this.#watch();
    let failure: { readonly error: unknown } | null = null;
    while (failure === null && !buffer.isClosed && !buffer.hasFailed) {
      using ctx = new OperationContext(sessions.store.clock, { signal: buffer.signal });
      try {
        await checkSettings(ctx);
        await this.#fetcher.run(await sessions.current(ctx.callOptions()));
        backoff.reset();
      } catch (error) {
        if (buffer.isClosed) break;
        if (isFatal(error)) failure = { error };
        else await ctx.sleep(backoff.next()).catch(() => undefined);
      }
    }
    await buffer.shutDown(failure, () => this.#fetcher.releasePrefetched());
    await watching;
  }

  async #watch(): Promise<void> {
    try {
      await this.#fetcher.watch();
    } catch (error) {
      if (!this.#buffer.hasFailed) this.#buffer.fail(error);
      this.#buffer.close();
    }
  }
}
