/**
 * A queue consumer's fetch loop: decides when to claim, and passes the claims to the dispatcher.
 *
 *     ┌─▶ wait for capacity ─▶ scan and claim (`scanner.ts`) ─▶ dispatch ─▶ promote due messages (`promotion.ts`) ─┐
 *     └── if nothing was found: offer a direct handoff (`inbox.ts`), then sleep until a notification or poll ◀─────┘
 *
 * While the queue or this consumer is paused, the loop releases the prefetched messages and claims nothing. During an
 * outage, it claims only what its `Throttle` permits.
 */

import type { Clock } from "../../../environment.ts";
import { OperationContext } from "../../context/operation-context.ts";
import type { Session } from "../../session/session.ts";
import { MAX_BATCH_WRITES, sharedBatcher } from "../../session/txn-batcher.ts";
import { type ClaimControl, type Throttle, UNTHROTTLED } from "../outage/throttle.ts";
import type { ReceiveBuffer } from "../receive-buffer.ts";
import type { Starts } from "../starts.ts";
import type { ClaimedMessage } from "./claims/claimer.ts";
import { type ClaimLimit, LimitedClaims } from "./claims/limited-claims.ts";
import type { Rotation } from "./claims/rotation.ts";
import { Scanner } from "./claims/scanner.ts";
import type { Tickets } from "./claims/tickets.ts";
import type { ConsumerParts } from "./delivery/consumer-options.ts";
import type { Delivery } from "./delivery/delivery.ts";
import type { Dispatcher } from "./delivery/dispatcher.ts";
import type { PrefetchWindow } from "./delivery/prefetch-window.ts";
import { Notifications } from "./fleet/notifications.ts";
import type { IdlePartitions, Partitions } from "./fleet/partitions.ts";
import { Polling } from "./fleet/polling.ts";
import { type AnnouncedSettings, RegistryEntry } from "./fleet/registry-entry.ts";
import { RosterWriter } from "./fleet/roster-writer.ts";
import { jittered } from "./fleet/shared-poll.ts";
import { EagerConsumer } from "./handoff/eager-start.ts";
import { Inbox } from "./handoff/inbox.ts";
import { messageIdOf } from "./store/layout.ts";
import type { PauseState } from "./store/pause.ts";
import { promote } from "./store/promotion.ts";

export interface FetcherOptions {
  readonly queue: Pick<ConsumerParts<unknown>, "sessions" | "layout" | "description" | "lastAttempt" | "concurrency">;
  readonly buffer: Pick<
    ReceiveBuffer<Delivery>,
    "signal" | "size" | "waitingReceivers" | "hasWaitingReceivers" | "remove" | "setBacklog"
  >;
  readonly window: Pick<PrefetchWindow, "capacity" | "claimable" | "acquire" | "release">;
  readonly dispatcher: Dispatcher;
  readonly partitions: Partitions;
  readonly pause: PauseState;
  readonly starts: Starts;
  readonly rotation: Rotation;
  readonly pollMs: number;
  /** Called when `isParked` becomes true. */
  readonly onParked: () => void;
}

export class Fetcher implements ClaimControl {
  /** Whether the consumer takes eager starts. Set it before `run`. */
  isEager = false;
  /** Set it before `run`. */
  settings: AnnouncedSettings | undefined;
  /** Rules out direct handoffs and eager starts, in which the sender claims. Set it before `run`. */
  limit: ClaimLimit | undefined;
  readonly #options: FetcherOptions;
  readonly #clock: Clock;
  readonly #polling: Polling;
  readonly #watches: Notifications;
  #tickets: Tickets | undefined;
  #inbox: Inbox | undefined;
  /** Wakes the fetch loop. Null unless the loop is sleeping. */
  #wakeUp: (() => void) | null = null;
  /** While the loop sleeps because it found nothing: when the next delayed message is due, or Infinity. Otherwise null. */
  #idleUntil: number | null = null;
  /** Counts watch notifications, so that the loop does not sleep after one that arrived during a scan. */
  #notifications = 0;
  /** Resolves when the claims of the latest scan are dispatched. */
  #scanDispatched: Promise<unknown> | null = null;
  /** Resolves when all direct handoffs so far are dispatched. */
  #handoffsDispatched: Promise<void> | null = null;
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
  }

  /** Claims messages in the order of their tickets. Call it before `run`. */
  useTickets(tickets: Tickets): void {
    this.#tickets = tickets;
    tickets.onAdded = (): void => {
      this.#notifications += 1;
      this.wake();
    };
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
    return this.#options.partitions.isAlone;
  }

  /** Makes a sleeping loop check again whether it can claim. */
  wake(): void {
    this.#wakeUp?.();
  }

  /** Like `wake`, after a change in the consumer's capacity. An idle loop has nothing to claim, and only renews its offer. */
  onDemand(): void {
    if (this.#idleUntil === null || !this.#options.partitions.areClean) this.wake();
    else this.#offer();
  }

  #offer(): void {
    const { queue, buffer, window, partitions, pause } = this.#options;
    if (this.#inbox?.wantsToOffer !== true || queue.lastAttempt === 1 || pause.isPaused || this.#isRegistryStale)
      return;
    if (this.#throttle.outage !== undefined || this.limit !== undefined) return;
    if (buffer.hasWaitingReceivers && window.claimable() > 0) this.#inbox.offer(partitions.idle());
  }

  /** Watches the queue's wake-up keys and pause key until the consumer closes. The watch continues across sessions. */
  watch(): Promise<void> {
    return this.#watches.run();
  }

  /** Registers the consumer under `session`, and claims messages until the session ends or the consumer closes. */
  async run(session: Session): Promise<void> {
    const { queue, buffer, window, dispatcher, partitions, pause, starts, rotation } = this.#options;
    const { layout, description } = queue;
    const { store } = queue.sessions;
    const consumerId = `${session.id.toString(16)}.${session.nextNumber()}`;
    const batcher = sharedBatcher(store, session, layout.writers);
    const help = new RosterWriter(batcher, layout, partitions.roster, consumerId);
    const limited = this.limit && new LimitedClaims(this.limit, batcher, layout);
    const scanner = new Scanner({
      limited,
      help,
      batcher,
      layout,
      partitions,
      consumerId,
      pause,
      starts,
      rotation,
      tickets: this.#tickets,
    });
    using ctx = new OperationContext(this.#clock, { signal: buffer.signal }, session);
    const accept = (message: ClaimedMessage): void => {
      const dispatched = dispatcher.dispatch([message]);
      this.#handoffsDispatched = Promise.all([this.#handoffsDispatched, dispatched]).then(() => this.onDemand());
    };
    const inbox = new Inbox(batcher, layout, consumerId, accept, starts);
    this.#inbox = inbox;
    const startedAt = Math.floor(this.#clock.wallClock());
    this.#isRegistryStale = pause.isLocal || this.#throttle.outage !== undefined;
    this.#weight = window.capacity;
    const registeredAt = await scanner.register(window.capacity, this.#concurrency ?? window.capacity, this.settings);
    const entry = new RegistryEntry({
      batcher,
      layout,
      consumerId,
      registeredAt,
      startedAt,
      settings: this.settings?.encoded,
    });
    partitions.wakeAll(this.#clock.now());
    const idle = this.#idleForEagerStart.bind(this);
    const startEager = (): EagerConsumer | null =>
      this.isEager && limited === undefined && queue.lastAttempt > 1 && entry.revisions !== null
        ? new EagerConsumer({
            batcher,
            layout,
            description,
            consumerId,
            ...entry.revisions,
            window,
            starts,
            idle,
            accept,
          })
        : null;
    let eager = startEager();
    try {
      while (!ctx.isDone) {
        this.#watches.followFleet();
        if (this.#isRegistryStale) {
          await eager?.close();
          await inbox.withdraw();
          this.#isRegistryStale = false;
          await entry.update(this.#concurrency ?? window.capacity, this.#weight, pause.isLocal, this.#throttle);
          eager = startEager();
          partitions.wakeAll(this.#clock.now());
          continue;
        }
        if (pause.isLocal) {
          this.#isParked = true;
          this.#options.onParked();
          await this.#sleep(ctx);
          continue;
        }
        if (pause.isBackingOff) {
          await this.#backOff(scanner, help, ctx);
          continue;
        }
        if (pause.isPaused) {
          await this.releasePrefetched();
          await pause.untilResumed(this.#polling.intervalMs, ctx, () => this.#isRegistryStale);
          partitions.wakeAll(this.#clock.now());
          if (this.#isRegistryStale || pause.isBackingOff) continue;
        }
        const count = this.#claimable();
        if (count === 0) {
          help.onFull();
          await this.#sleep(ctx);
          continue;
        }
        const notifications = this.#notifications;
        const throttle = this.#throttle;
        const fitting = limited === undefined ? count : await limited.fitting(count, ctx);
        if (limited !== undefined && fitting === 0) {
          await this.#awaitCapacity(limited.recheckMs, count, ctx);
          scanner.rescan();
          continue;
        }
        scanner.passOver(throttle.passedOver);
        const want = Math.min(fitting, MAX_BATCH_WRITES);
        const scan = scanner.claim(want, ctx);
        // Claims that complete after `ctx` has ended are dispatched too, because they must be released.
        const dispatched = scan.then(({ claimed }) => {
          buffer.setBacklog(throttle.claims === "all" && fitting === count && 2 * claimed.length >= want);
          return dispatcher.dispatch(claimed);
        });
        this.#scanDispatched = dispatched.catch(() => undefined);
        const { claimed, nextDue } = await scan;
        await dispatched;
        if (claimed.length > 0) this.#usedThrottle = throttle;
        inbox.recordClaims(claimed.length);
        if (limited !== undefined && limited.denied.length > 0) {
          for (const { kv } of limited.denied) rotation.recordReleased(messageIdOf(kv.key));
          scanner.rescan();
          continue;
        }
        const isDue = nextDue !== null && nextDue <= this.#clock.wallClock();
        if (isDue && (await promote(store, layout, batcher, ctx)) > 0) continue;
        if (claimed.length > 0) {
          // A consumer that is never idle must also find the messages whose claims have expired.
          this.#polling.pollIfDue();
          // In a backlog, the store commits the next claim while these handlers run. Sent together with their outcomes,
          // it would make the store and a single consumer wait for each other.
          if (claimed.length >= MAX_BATCH_WRITES / 2 && partitions.ownsAll) continue;
          // Lets handlers start, and fast ones send their outcomes, before the next scan is prepared.
          await new Promise<void>((resolve) => this.#clock.soon(() => this.#clock.soon(resolve)));
        } else if (notifications === this.#notifications && !pause.isPaused) {
          this.#watches.followFleet();
          this.#watches.onIdle();
          // A consumer that has never been idle would be on duty anyway. One that serves all partitions always is.
          if (limited === undefined) help.enrol();
          this.#offer();
          await this.#sleepUntilPoll(nextDue, ctx);
        }
      }
    } finally {
      if (eager !== null) await eager.close();
      await inbox.withdraw();
      await Promise.all([entry.remove(), help.leave()]);
    }
  }

  /** Waits for claims in flight, then returns all buffered messages to the queue without counting an attempt. */
  async releasePrefetched(): Promise<void> {
    await this.#scanDispatched;
    await this.#handoffsDispatched;
    await this.#releaseBuffered();
  }

  #releaseBuffered(): Promise<unknown> {
    const prefetched = this.#options.buffer.remove().filter(({ held }) => held);
    for (const { messageId } of prefetched) this.#options.rotation.recordReleased(messageId);
    return Promise.all(prefetched.map((delivery) => delivery.unused().catch(() => undefined)));
  }

  #idleForEagerStart(reserved: number): IdlePartitions | null {
    const { buffer, window, partitions } = this.#options;
    if (this.#throttle.outage !== undefined) return null;
    if (this.#idleUntil === null || this.#idleUntil <= this.#clock.wallClock() || buffer.signal.aborted) return null;
    if (buffer.waitingReceivers <= buffer.size + reserved || window.claimable() === 0) return null;
    // Messages that other consumers have left waiting come first too.
    if (partitions.graceLeftMs(this.#clock.now()) === 0) return null;
    if (partitions.dirtyExcept([]).some((partition) => partitions.isOwn(partition))) return null;
    // Among many consumers, some own no partition.
    return partitions.idle() ?? { revision: 0, partitions: [] };
  }

  /**
   * Sleeps until the next `wake`, until a poll or delayed message is due, or until other consumers' messages may be
   * stolen.
   */
  async #sleepUntilPoll(nextDue: number | null, ctx: OperationContext): Promise<void> {
    const timer = this.#polling.schedule(nextDue, () => this.wake());
    this.#idleUntil = nextDue ?? Number.POSITIVE_INFINITY;
    try {
      await this.#sleep(ctx);
    } finally {
      this.#idleUntil = null;
      timer.cancel();
    }
    this.#polling.pollIfDue();
  }

  /** Waits for the end of a backoff, or for one poll interval, after which it promotes the due messages. */
  async #backOff(scanner: Scanner, help: RosterWriter, ctx: OperationContext): Promise<void> {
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
  async #awaitCapacity(recheckMs: number, claimable: number, ctx: OperationContext): Promise<void> {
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
