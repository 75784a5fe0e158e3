/**
 * The public consumer of a queue, and its life cycle. It claims up to `prefetch` messages ahead of their use, and holds
 * them on its session's lease until they are settled. Each stage has its own file:
 *
 *     fetcher ─▶ dispatcher ─▶ deliverer ─▶ receive buffer ─▶ receive / for await ─▶ ack, retry, reject
 *     claims     runs          decodes                                                        │
 *        ▲       groups                                                                       │
 *        └───────────────────────── prefetch window: a slot is free ◀─────────────────────────┘
 *
 * When the session is lost, so is every held message (`Delivery.signal`), and the consumer continues with a new session.
 */

import { Backoff } from "../../client/connection/backoff.ts";
import { hasCode, OperationContext } from "../../client/context/operation-context.ts";
import { clientClosed } from "../../client/session/errors.ts";
import type { QuorateError } from "../../errors.ts";
import { checkOptions } from "../../shared/arguments/check.ts";
import { outsideTrace } from "../../shared/tracing/context.ts";
import type { ReceiveOptions } from "../api/interfaces.ts";
import type { Policy, ShutdownEvent } from "../handlers/attempts/life-cycle.ts";
import { MessageFailures } from "../handlers/message-failures.ts";
import type { ClaimControl } from "../handlers/outages/throttle.ts";
import { ReceiveBuffer } from "../handlers/receive-buffer.ts";
import { warnIfLasting } from "../handlers/retried-errors.ts";
import { type ActiveConsumer, interruptAll, trackConsumer } from "../handlers/shutdown.ts";
import { iterateStarted, receiveStarted, Starts } from "../handlers/starts.ts";
import { checkKeyLengths } from "../storage/key-lengths.ts";
import { Rotation } from "./claims/rotation.ts";
import { CONSUMER, type ConsumerOptions, type ConsumerParts, isFatal } from "./delivery/consumer-options.ts";
import { Deliverer, type OnUnreadable } from "./delivery/deliverer.ts";
import type { Delivery } from "./delivery/delivery.ts";
import { Dispatcher } from "./delivery/dispatcher.ts";
import { PrefetchWindow } from "./delivery/prefetch-window.ts";
import type { EagerConsumer } from "./eager/eager-consumer.ts";
import { Fetcher } from "./fetcher.ts";
import { Emptiness } from "./fleet/emptiness.ts";
import { FleetView } from "./fleet/fleet-view.ts";
import { Partitions } from "./fleet/partitions.ts";
import type { Sampler } from "./fleet/sample.ts";
import { PauseState } from "./store/pause.ts";

export type { ConsumerOptions };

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
  readonly #pause: PauseState;
  /** The promise of the running fetch loop. Null until the application first asks for a message. */
  #running: Promise<void> | null = null;
  #afterStop: (() => Promise<void>) | undefined;
  /** Called when the last held message is settled, after the fetch loop has ended. */
  #onIdle: (() => void) | null = null;
  #onParked: (() => void) | null = null;
  #onShutdown: Policy["onShutdown"] = "manual";
  #interrupt: ActiveConsumer["interrupt"] = (event, reason) => this.#interruptDeliveries(event, reason);

  /**
   * @internal Use `queue.consumer()`.
   * @throws QuorateError `INVALID_ARGUMENT`
   */
  constructor(queue: ConsumerParts<T>, eagerConsumers: Set<EagerConsumer>, options: ConsumerOptions = {}) {
    options = checkOptions("queue.consumer", options, CONSUMER);
    const { prefetch = 16, visibilityMs = Number.POSITIVE_INFINITY, pollMs = 1_000 } = options;
    const { store } = queue.sessions;
    const { clock } = store;
    const pause = new PauseState(store, queue.layout.paused);
    this.#pause = pause;
    const partitions = new Partitions(
      new FleetView(store, queue.layout),
      new Emptiness(store),
      queue.layout.partitions,
      clock.now(),
    );
    const onDemand = (): void => this.#fetcher.onDemand();
    const buffer = new ReceiveBuffer<Delivery<T>>(clock, {
      start: () => this.#start(),
      onPoll: () => this.#window.recordDemand(),
      onTake: (delivery) => delivery.extend(),
      onWait: onDemand,
    });
    const onFatalError = (error: unknown): void => {
      this.#fetcher.wake();
      buffer.fail(error);
    };
    this.failures = new MessageFailures(queue.handlers);
    const onParked = (): void => this.#onParked?.();
    const onCapacity = (): void => {
      onDemand();
      if (this.held === 0) this.#onIdle?.();
    };
    const rotation = new Rotation();
    const starts = new Starts(clock, buffer);
    const { batchCapacity: capacity = prefetch, claimsInBulk } = queue;
    const window = new PrefetchWindow({ clock, buffer, rotation, capacity, visibilityMs, claimsInBulk, onCapacity });
    const deliverer = new Deliverer({
      failures: this.failures,
      queue,
      buffer,
      pause,
      starts,
      visibilityMs,
      onFatalError,
    });
    const dispatcher = new Dispatcher({ queue, window, deliverer, pause, starts, rotation, signal: buffer.signal });
    this.#fetcher = new Fetcher({
      eagerConsumers,
      queue,
      buffer,
      window,
      dispatcher,
      partitions,
      pause,
      starts,
      rotation,
      pollMs,
      onParked,
    });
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
    return receiveStarted(this.#buffer, this.#queue.sessions.store.clock, given);
  }

  /** Yields messages one at a time until the consumer is closed. */
  [Symbol.asyncIterator](): AsyncGenerator<Delivery<T>, void, undefined> {
    return iterateStarted(this.#buffer);
  }

  /** @internal Yields messages whose attempts the caller starts, with `Delivery.start`. */
  unstarted(onShutdown: Policy["onShutdown"] = "default"): ReceiveBuffer<Delivery<T>> {
    this.#onShutdown = onShutdown;
    return this.#buffer;
  }

  /** @internal Lets the queue's owner settle the messages that cannot be read. */
  onUnreadable(settle: OnUnreadable): void {
    this.#deliverer.onUnreadable = settle;
  }

  /** @internal See `fleet/sample.ts`. */
  useSampler(sampler: Sampler): void {
    this.#partitions.sampler = sampler;
  }

  /** @internal */
  fleetView(): FleetView {
    return this.#partitions.fleet;
  }

  /** @internal Replaces how running attempts end when the client closes. `interrupt` must get them settled. */
  onClientClose(interrupt: ActiveConsumer["interrupt"]): void {
    this.#interrupt = interrupt;
  }

  /** @internal Calls `finish` once the consumer has stopped and holds nothing. A closing client waits for it. It must not reject. */
  onStopped(finish: () => Promise<void>): void {
    this.#afterStop = finish;
  }

  /** @internal See `ActiveConsumer`. */
  interruptAttempts(event: ShutdownEvent, reason: QuorateError): boolean {
    return this.#interrupt(event, reason);
  }

  #interruptDeliveries(event: ShutdownEvent, reason: QuorateError): boolean {
    const interruption = { event, reason, onShutdown: this.#onShutdown, failures: this.failures };
    return interruptAll(this.#deliverer.unsettled(), interruption);
  }

  /** @internal Stops claiming, and releases the prefetched messages. Calls `onParked` whenever `isParked` may have become true. */
  pauseClaims(onParked: () => void): void {
    this.#onParked = onParked;
    this.#fetcher.setPaused(true);
  }

  /** @internal */
  resumeClaims(): void {
    this.#fetcher.setPaused(false);
  }

  /** @internal */
  claimControl(): ClaimControl {
    return this.#fetcher;
  }

  /** @internal Whether the queue is paused, as far as this consumer has seen. */
  get isQueuePaused(): boolean {
    return this.#pause.isQueuePaused;
  }

  /** @internal Whether the consumer is registered as paused, and holds nothing. */
  get isParked(): boolean {
    return this.#fetcher.isParked && this.held === 0;
  }

  /** @internal Sets the prefetch count and the registered concurrency, and wakes the waiting receivers. */
  setCapacity(capacity: number): void {
    this.#window.resize(capacity);
    this.#fetcher.setConcurrency(capacity);
    this.#buffer.wakeAll();
  }

  /** @internal Sets the prefetch count, which processors adapt to their handlers' speed. Releases any surplus. */
  aim(prefetch: number): void {
    this.#window.resize(prefetch);
  }

  /** @internal Lets a closing client wait for work that outlasts its message. Returns a function that ends the wait. */
  track(work: ActiveConsumer): () => void {
    return trackConsumer(this.#queue.sessions, work);
  }

  /** @internal */
  ownsAllPartitions(): boolean {
    return this.#partitions.ownsAll;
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

  #start(): void {
    const running = outsideTrace(() => this.#run());
    this.#running = running;
    const stopSharing = this.#queue.sessions.store.databaseServer?.inbox?.shareChecks?.(
      () => this.#partitions.fleet.position,
    );
    const idle = new Promise<void>((resolve) => {
      const onStopped = (): void => {
        stopSharing?.();
        this.#onIdle = resolve;
        if (this.held === 0) resolve();
      };
      running.then(onStopped, onStopped);
    }).then(() => this.#afterStop?.());
    const stop = (): Promise<void> => {
      if (!this.closing) this.#buffer.fail(clientClosed());
      this.#buffer.close();
      this.#interruptDeliveries("close", clientClosed());
      return idle;
    };
    const interrupt = this.interruptAttempts.bind(this);
    const holdsMessages = (): boolean => this.held > 0;
    const unsettled = (): Iterable<object> => this.#deliverer.unsettled();
    void idle.then(trackConsumer(this.#queue.sessions, { stop, interrupt, holdsMessages, unsettled }));
  }

  /** Runs the fetch loop in one session after another, until the consumer closes or fails. */
  async #run(): Promise<void> {
    const { sessions, layout, description, checkSettings } = this.#queue;
    const buffer = this.#buffer;
    const backoff = new Backoff(sessions.store.random);
    const watching = this.#watch();
    let failure: { readonly error: unknown } | null = null;
    while (failure === null && !buffer.isClosed && !buffer.hasFailed) {
      using ctx = new OperationContext(sessions.store.clock, { signal: buffer.signal });
      let isFetching = false;
      try {
        await checkKeyLengths(sessions.store, layout.prefix, [], ctx);
        await checkSettings(ctx);
        isFetching = true;
        await this.#fetcher.run(await sessions.current(ctx.callOptions()));
        backoff.reset();
      } catch (error) {
        if (buffer.isClosed) break;
        // A request of the fetcher may be too large because of one message, which must not stop the others.
        if (isFatal(error) || (!isFetching && hasCode(error, "REQUEST_TOO_LARGE"))) failure = { error };
        else {
          warnIfLasting(sessions.store.clock, description, "fetch messages", error);
          await ctx.sleep(backoff.next()).catch(() => undefined);
        }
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
