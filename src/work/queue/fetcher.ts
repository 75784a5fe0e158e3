/**
 * A queue consumer's fetch loop: decides when to claim, and passes the claims to the dispatcher.
 *
 *     ┌─▶ wait for capacity ─▶ scan and claim (`claims/scanner.ts`) ─▶ dispatch ─▶ promote due messages (`store/promotion.ts`) ─┐
 *     └── if nothing was found: sleep until a notification or poll ◀───────────────────────────────────────────────────────┘
 *
 * While the queue or this consumer is paused, the loop releases the prefetched messages and claims nothing. During an
 * outage, it claims only what its `Throttle` permits.
 */

import { OperationContext } from "../../client/context/operation-context.ts";
import type { Session } from "../../client/session/session.ts";
import { MAX_BATCH_WRITES } from "../../client/session/txn-batcher.ts";
import type { Clock } from "../../environment.ts";
import { type ClaimControl, type Throttle, UNTHROTTLED } from "../handlers/outages/throttle.ts";
import type { ReceiveBuffer } from "../handlers/receive-buffer.ts";
import { messageIdOf } from "../storage/layout.ts";
import type { ClaimedMessage } from "./claims/claimer.ts";
import { NO_SLOT, type ScanResult } from "./claims/scanner.ts";
import type { Delivery } from "./delivery/delivery.ts";
import type { Dispatcher } from "./delivery/dispatcher.ts";
import { Notifications } from "./fleet/notifications.ts";
import type { IdlePartitions } from "./fleet/partitions.ts";
import { Polling } from "./fleet/polling.ts";
import { jittered } from "./fleet/shared-poll.ts";
import { Registration, type RegistrationOptions } from "./registration.ts";
import { promote } from "./store/promotion.ts";

export interface FetcherOptions extends RegistrationOptions {
  readonly buffer: Pick<ReceiveBuffer<Delivery>, "signal" | "size" | "waitingReceivers" | "remove" | "setBacklog">;
  readonly dispatcher: Dispatcher;
  readonly pollMs: number;
  /** Called when `isParked` becomes true. */
  readonly onParked: () => void;
}

export class Fetcher implements ClaimControl {
  readonly #options: FetcherOptions;
  readonly #clock: Clock;
  readonly #polling: Polling;
  readonly #watches: Notifications;
  #registration: Registration | undefined;
  /** Wakes the fetch loop. Null unless the loop is sleeping. */
  #wakeUp: (() => void) | null = null;
  /** Whether the loop sleeps because it found nothing. */
  #isIdle = false;
  /** Whether the loop has been idle since it last claimed a message or lacked capacity. Unlike `#isIdle`, it outlasts a poll. */
  #hasCaughtUp = false;
  /** Counts watch notifications, so that the loop does not sleep after one that arrived during a scan. */
  #notifications = 0;
  /** Resolves when the claims of the latest scan are dispatched. */
  #scanDispatched: Promise<unknown> | null = null;
  /** Resolves when all eager starts so far are dispatched. */
  #eagerDispatched: Promise<void> | null = null;
  #concurrency: number | undefined;
  #isRegistryStale = false;
  #isParked = false;
  /** The consumer's share of the partitions. */
  #weight = 0;
  #throttle: Throttle = UNTHROTTLED;
  /** The last throttle under which a message was claimed. */
  #usedThrottle: Throttle | null = null;

  constructor(options: FetcherOptions) {
    const { store } = options.queue.sessions;
    this.#options = options;
    this.#clock = store.clock;
    this.#concurrency = options.queue.concurrency;
    this.#polling = new Polling(store, options.queue.layout, options.partitions, options.pollMs);
    const { queue, partitions, pause, buffer } = options;
    const onChange = (): void => {
      this.#notifications += 1;
      this.wake();
    };
    this.#watches = new Notifications({
      store,
      layout: queue.layout,
      partitions,
      pause,
      signal: buffer.signal,
      onChange,
    });
    if (queue.tickets !== undefined) queue.tickets.onAdded = onChange;
    if (queue.sharedSlots !== undefined) queue.sharedSlots.onUnblocked = (): void => this.wake();
  }

  /** Whether the consumer is registered as paused, and has no claim in flight. */
  get isParked(): boolean {
    return this.#isParked;
  }

  setPaused(isPaused: boolean): void {
    const { pause } = this.#options;
    if (pause.isLocal === isPaused) return;
    pause.isLocal = isPaused;
    if (isPaused) void this.#releaseBuffered();
    this.#onChanged();
  }

  setConcurrency(concurrency: number): void {
    this.#concurrency = this.#weight = concurrency;
    this.#onChanged();
  }

  setThrottle(throttle: Throttle): void {
    const { pause, partitions } = this.#options;
    const before = this.#throttle;
    this.#throttle = throttle;
    pause.isBackingOff = throttle.claims === "none";
    if (pause.isBackingOff) void this.#releaseBuffered();
    else if (before.claims === "none") partitions.wakeAll(this.#clock.now());
    if (throttle.outage !== before.outage || throttle.ownsPartitions !== before.ownsPartitions)
      return this.#onChanged();
    this.#notifications += 1;
    this.wake();
  }

  #claimable(): number {
    const { window, buffer } = this.#options;
    if (this.#throttle.claims === "all") return window.claimable();
    const isPermitted = this.#throttle.claims === "one" && this.#usedThrottle !== this.#throttle && buffer.size === 0;
    return isPermitted ? Math.min(1, window.claimable()) : 0;
  }

  #onChanged(): void {
    this.#isRegistryStale = true;
    this.#isParked = false;
    this.#notifications += 1;
    this.#options.pause.wake();
    this.wake();
  }

  recordReleased(messageId: string): void {
    this.#options.rotation.recordReleased(messageId);
  }

  isAlone(): boolean {
    return this.#options.partitions.fleet.isAlone;
  }

  /** Makes a sleeping loop check again whether it can claim. */
  wake(): void {
    this.#wakeUp?.();
  }

  /** Like `wake`, after a change in the consumer's capacity. An idle loop has nothing to claim. */
  onDemand(): void {
    if (!this.#isIdle || !this.#options.partitions.areClean) this.wake();
  }

  /** Watches the queue's wake-up keys and pause key until the consumer closes. The watch continues across sessions. */
  watch(): Promise<void> {
    return this.#watches.run();
  }

  /** Registers the consumer under `session`, and claims messages until the session ends or the consumer closes. */
  async run(session: Session): Promise<void> {
    const { queue, buffer, window, pause } = this.#options;
    using ctx = new OperationContext(this.#clock, { signal: buffer.signal }, session);
    const registration = new Registration(this.#options, session, {
      idle: (reserved) => this.#idleForEagerStart(reserved),
      accept: (message) => this.#acceptEagerStart(message),
    });
    this.#registration = registration;
    this.#isRegistryStale = pause.isLocal || this.#throttle.outage !== undefined;
    this.#weight = window.capacity;
    await registration.open(this.#concurrency ?? window.capacity, this.#weight);
    try {
      while (!ctx.isDone) {
        // Until it is idle, a consumer of a small fleet reads the others with each scan. A watch would report those that
        // start at the same time only after it has claimed from their partitions.
        if (this.#options.partitions.roster.isLarge) this.#watches.followFleet();
        const notifications = this.#notifications;
        const capacity = this.#isRegistryStale || pause.isPaused ? 0 : this.#claimable();
        if (capacity === 0) {
          this.#hasCaughtUp = false;
          await this.#awaitCapacity(registration, ctx);
          continue;
        }
        const result = await this.#claim(registration, capacity, ctx);
        if (result === null) continue;
        if (result === NO_SLOT) await this.#awaitSharedSlot(registration, ctx);
        else if (result.claimed.length > 0) await this.#yieldToHandlers(result.claimed.length);
        else if (notifications === this.#notifications && !pause.isPaused)
          await this.#idle(registration, result.nextDue, ctx);
      }
    } finally {
      this.#hasCaughtUp = false;
      queue.sharedSlots?.withdraw();
      await registration.close();
    }
  }

  /** Removes or waits out the first reason why the consumer cannot claim. */
  async #awaitCapacity(registration: Registration, ctx: OperationContext): Promise<void> {
    const { queue, window, partitions, pause, onParked } = this.#options;
    queue.sharedSlots?.withdraw();
    if (this.#isRegistryStale) {
      await registration.stopEagerStarts();
      this.#isRegistryStale = false;
      await registration.update(this.#concurrency ?? window.capacity, this.#weight, this.#throttle);
    } else if (pause.isLocal) {
      this.#isParked = true;
      onParked();
      await this.#sleep(ctx);
    } else if (pause.isBackingOff) {
      await this.#backOff(registration, ctx);
    } else if (pause.isPaused) {
      await this.releasePrefetched();
      await pause.untilResumed(this.#polling.intervalMs, ctx, () => this.#isRegistryStale);
      partitions.wakeAll(this.#clock.now());
    } else {
      registration.help.onFull();
      await this.#sleep(ctx);
    }
  }

  /** Claims and dispatches messages. Returns null if a limit has intervened, or due messages have become ready. */
  async #claim(registration: Registration, capacity: number, ctx: OperationContext): Promise<ScanResult | null> {
    const { queue, buffer, dispatcher, rotation } = this.#options;
    const { scanner, limited, batcher } = registration;
    const throttle = this.#throttle;
    const fitting = limited === undefined ? capacity : await limited.fitting(capacity, ctx);
    if (limited !== undefined && fitting === 0) {
      queue.sharedSlots?.withdraw();
      await this.#awaitLimit(limited.recheckMs, capacity, ctx);
      scanner.rescan();
      return null;
    }
    scanner.passOver(throttle.passedOver);
    const want = Math.min(fitting, MAX_BATCH_WRITES);
    const scan = scanner.claim(want, ctx);
    // Claims that complete after `ctx` has ended are dispatched too, because they must be released.
    const dispatched = scan.then(({ claimed }) => {
      if (claimed.length > 0) this.#hasCaughtUp = false;
      buffer.setBacklog(throttle.claims === "all" && fitting === capacity && 2 * claimed.length >= want);
      return dispatcher.dispatch(claimed);
    });
    this.#scanDispatched = dispatched.catch(() => undefined);
    const result = await scan;
    if (result !== NO_SLOT) queue.sharedSlots?.endClaim(result.claimed.length);
    await dispatched;
    if (result.claimed.length > 0) this.#usedThrottle = throttle;
    if (limited !== undefined && limited.denied.length > 0) {
      for (const { kv } of limited.denied) rotation.recordReleased(messageIdOf(kv.key));
      scanner.rescan();
      return null;
    }
    const isDue = result.nextDue !== null && result.nextDue <= this.#clock.wallClock();
    return isDue && (await promote(queue.layout, batcher, queue.handlers.failureLog, ctx)) > 0 ? null : result;
  }

  /** Lets handlers start, and fast ones send their outcomes, before the next scan is prepared. */
  #yieldToHandlers(claimed: number): Promise<void> | undefined {
    // A consumer that is never idle must also find the messages whose claims have expired.
    this.#polling.pollIfDue();
    // In a backlog, the store commits the next claim while these handlers run. Sent together with their outcomes,
    // it would make the store and a single consumer wait for each other.
    if (claimed >= MAX_BATCH_WRITES / 2 && this.#options.partitions.ownsAll) return undefined;
    return new Promise((resolve) => this.#clock.soon(() => this.#clock.soon(resolve)));
  }

  #acceptEagerStart(message: ClaimedMessage): void {
    const dispatched = this.#options.dispatcher.dispatch([message]);
    this.#eagerDispatched = Promise.all([this.#eagerDispatched, dispatched]).then(() => this.onDemand());
  }

  /** Waits for claims in flight, then returns all buffered messages to the queue without counting an attempt. */
  async releasePrefetched(): Promise<void> {
    await this.#scanDispatched;
    await this.#eagerDispatched;
    await this.#releaseBuffered();
  }

  #releaseBuffered(): Promise<unknown> {
    const prefetched = this.#options.buffer.remove().filter(({ held }) => held);
    for (const { messageId } of prefetched) this.#options.rotation.recordReleased(messageId);
    // First, because releasing a prefetched suspect could let a waiting one start.
    const waiting = this.#options.dispatcher.releaseWaiting();
    return Promise.all([waiting, ...prefetched.map((delivery) => delivery.unused().catch(() => undefined))]);
  }

  #idleForEagerStart(reserved: number): IdlePartitions | null {
    const { queue, buffer, window, partitions, pause } = this.#options;
    if (!this.#hasCaughtUp || this.#isRegistryStale || pause.isPaused || buffer.signal.aborted) return null;
    if (this.#throttle.outage !== undefined || this.#registration?.scanner.hasDueMessages === true) return null;
    // Tasks with a ticket come first, so refuse an eager start. An idle loop has already found that they belong to
    // other workers.
    if (!this.#isIdle && (queue.tickets?.size ?? 0) > 0) return null;
    // One handler stays free for what a poll may find.
    const kept = partitions.isPolling ? 1 : 0;
    if (buffer.waitingReceivers <= buffer.size + reserved + kept || window.claimable() <= kept) return null;
    return partitions.idle(this.#clock.now());
  }

  /**
   * Sleeps until the next `wake`, until a poll or delayed message is due, or until other consumers' messages may be
   * stolen.
   */
  async #idle({ help, limited }: Registration, nextDue: number | null, ctx: OperationContext): Promise<void> {
    limited?.onIdle();
    this.#watches.followFleet();
    this.#watches.onIdle();
    // A consumer that has never been idle would be on duty anyway.
    help.enrol();
    const timer = this.#polling.schedule(nextDue, () => this.wake());
    this.#isIdle = this.#hasCaughtUp = true;
    try {
      await this.#sleep(ctx);
    } finally {
      this.#isIdle = false;
      timer.cancel();
    }
    this.#polling.pollIfDue();
  }

  /** Waits for the end of a backoff, or for one poll interval, after which it promotes the due messages. */
  async #backOff({ scanner, help }: Registration, ctx: OperationContext): Promise<void> {
    let isPollDue = false;
    const timer = this.#clock.after(this.#polling.intervalMs, () => {
      isPollDue = true;
      this.wake();
    });
    const isWaiting = (): boolean => !isPollDue && this.#options.pause.isBackingOff && !this.#isRegistryStale;
    try {
      while (isWaiting()) {
        help.onFull();
        await this.#sleep(ctx);
      }
    } finally {
      timer.cancel();
    }
    if (isPollDue) await scanner.promoteDue(ctx);
  }

  /** Waits until the limit may have capacity. A new message adds none, but the end of one of this consumer's claims does. */
  async #awaitLimit(recheckMs: number, claimable: number, ctx: OperationContext): Promise<void> {
    const { queue, pause } = this.#options;
    let isDue = false;
    const timer = this.#clock.after(jittered(queue.sessions.store, recheckMs), () => {
      isDue = true;
      this.wake();
    });
    timer.deferrable?.({ unchangedMs: 0 });
    const isWaiting = (): boolean =>
      !isDue && this.#claimable() === claimable && !pause.isPaused && !this.#isRegistryStale;
    try {
      while (isWaiting()) await this.#sleep(ctx);
    } finally {
      timer.cancel();
    }
  }

  /** Waits for a slot of the shared limit, and meanwhile calls other consumers to the messages. */
  async #awaitSharedSlot({ help }: Registration, ctx: OperationContext): Promise<void> {
    const { queue, pause } = this.#options;
    while (queue.sharedSlots?.isBlocked === true && !pause.isPaused && !this.#isRegistryStale) {
      help.onFull();
      await this.#sleep(ctx);
    }
  }

  /** Resolves at the next `wake`. */
  async #sleep(ctx: OperationContext): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#wakeUp = resolve;
    try {
      await ctx.race(promise);
    } finally {
      this.#wakeUp = null;
    }
  }
}
