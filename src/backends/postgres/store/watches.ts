/**
 * Serves watches by reading the log. One query serves all watches that are up to date, and another those that lag, so a
 * watch from an old revision does not delay the rest. Notifications say when to read. Only subscribers, and
 * watches that accept early events, use the events that a routed one carries.
 */

import { historyLost } from "../../../client/connection/cluster-change.ts";
import { storeErrors } from "../../../client/connection/errors.ts";
import { checkRequest } from "../../../client/connection/remote/check-request.ts";
import { Freshness } from "../../../client/connection/remote/freshness.ts";
import type { InFlightCalls } from "../../../client/connection/remote/in-flight-calls.ts";
import { RemoteWatch } from "../../../client/connection/remote/remote-watch.ts";
import type { Subscriber, Subscription, Watch, WatchCall, WatchRequest } from "../../../client/connection/store.ts";
import { outlasts } from "../../../client/drivers/policy/failure-policy.ts";
import { prefixRange } from "../../../client/kv/requests.ts";
import type { Clock, Scheduled } from "../../../environment.ts";
import { QuorateError } from "../../../errors.ts";
import { MAX_TIMER_MS } from "../../../shared/arguments/times.ts";
import { outsideTrace } from "../../../shared/tracing/context.ts";
import type { ByteString, WatchEvent } from "../../../shared/wire/kv.ts";
import type { Database } from "../connection/database.ts";
import { interestOf } from "./interests.ts";
import { ContendedLocks } from "./lock-hints.ts";
import { LogReader } from "./log-reader.ts";
import { type Notifications, SAFETY_POLL_MS } from "./notifications.ts";
import { LONG_POLL_MS, type PollResult } from "./poller.ts";
import type { Routing } from "./routing.ts";
import { WatchGroup } from "./watch-group.ts";
import { endOf } from "./wire.ts";

const BUFFER_BYTES = 4 << 20;
/** A watch lags if it is this many revisions behind the store. */
const MAX_LAG = 1_000;
/**
 * PostgreSQL wakes every listening session for every write. A client that needs no prompt events stops listening after
 * this many notifications in a row that concern none of its watches.
 */
const MAX_UNWANTED_NOTIFICATIONS = 64;
/** With more early events during one read, another read follows instead. */
const MAX_HELD_EVENTS = 256;

export class Watches {
  readonly contendedLocks: ContendedLocks = new ContendedLocks();
  readonly #database: Database;
  readonly #clock: Clock;
  readonly #inFlight: InFlightCalls;
  readonly #notifications: Notifications;
  readonly #routing: Routing;
  readonly #freshness = new Freshness();
  readonly #log: LogReader;
  /** A watch is also in one of the two groups, unless it is paused. */
  readonly #watches = new Set<RemoteWatch>();
  readonly #current = new WatchGroup();
  readonly #lagging = new WatchGroup();
  readonly #subscribers = new Set<Subscriber>();
  /** Early events wait for the read in progress, which may find earlier writes. */
  #held: (readonly [RemoteWatch, WatchEvent])[] = [];
  #unwantedNotifications = 0;
  /** Whether the timer is only a fallback for the polls of the inbox. */
  #reliesOnPolls = false;
  #timer: Scheduled | null = null;

  constructor(
    database: Database,
    clock: Clock,
    inFlight: InFlightCalls,
    notifications: Notifications,
    routing: Routing,
  ) {
    this.#database = database;
    this.#clock = clock;
    this.#inFlight = inFlight;
    this.#notifications = notifications;
    this.#routing = routing;
    this.#log = new LogReader(database, clock, () => !this.isEmpty);
    notifications.onChange = (prefixes, isRelease) => this.#onChange(prefixes, isRelease);
    routing.watches = {
      onEvents: (events, isCertain) => this.#onEvents(events, isCertain),
      onPrefix: (prefix) => this.#onChange([prefix]),
      onRegistered: () => this.#readAll(),
      onInterrupted: () => this.#subscribers.forEach((subscriber) => subscriber.onMissed()),
    };
    database.identity.onChange((reason) => {
      this.#freshness.reset(0);
      for (const watch of this.#watches) {
        // A watch that has no start revision yet has seen nothing of the old history.
        if (watch.nextRevision === 0) continue;
        watch.clear();
        end(watch, historyLost(reason));
      }
    });
  }

  add(request: WatchRequest, { signal, background = false }: WatchCall): Watch {
    checkRequest(request, "watch");
    if (this.#inFlight.closed) throw storeErrors.closed("watch");
    if (signal?.aborted === true) throw storeErrors.aborted("watch", signal.reason);
    if (!Number.isSafeInteger(request.startRevision) || request.startRevision < 0) {
      throw storeErrors.invalidArgument(`watch: startRevision is ${request.startRevision}: give 0 or a revision`);
    }
    const release = background ? undefined : this.#inFlight.hold();
    const stop = (): void => watch.end(null, storeErrors.aborted("watch", signal?.reason));
    const interest = interestOf(request);
    const watch: RemoteWatch = new RemoteWatch(request, {
      freshness: this.#freshness,
      bufferBytes: BUFFER_BYTES,
      onDrained: () => this.#assign(watch),
      onStopped: stop,
      requestProgress: () => {
        this.#current.reportProgress(watch);
        this.#lagging.reportProgress(watch);
        this.#readAll();
        return true;
      },
      onEnd: () => {
        this.#watches.delete(watch);
        if (interest !== null) this.#routing.remove(interest);
        this.#current.delete(watch);
        this.#lagging.delete(watch);
        signal?.removeEventListener("abort", stop);
        release?.();
      },
    });
    signal?.addEventListener("abort", stop, { once: true });
    this.#watches.add(watch);
    if (request.mayEndAtDeletion === true) this.contendedLocks.add(request.key);
    if (interest !== null) this.#routing.add(interest);
    if (endOf(request) <= request.key) end(watch, storeErrors.watchCanceled("mvcc: watcher range is empty"));
    this.#notifications.listen();
    this.#assign(watch);
    return watch;
  }

  subscribe(subscriber: Subscriber): Subscription | null {
    const routing = this.#routing;
    const interest = interestOf(prefixRange(subscriber.prefix), subscriber.messageIdSuffix);
    if (interest === null || !routing.isOn) return null;
    this.#subscribers.add(subscriber);
    routing.add(interest);
    return {
      isActive: () => routing.carriesEvents && routing.isRegistered(interest),
      end: () => {
        this.#subscribers.delete(subscriber);
        routing.remove(interest);
      },
    };
  }

  #assign(watch: RemoteWatch): void {
    if (watch.hasEnded || watch.isPaused) return;
    const group = watch.nextRevision > 0 && this.#lags(watch.nextRevision) ? this.#lagging : this.#current;
    group.add(watch);
    void outsideTrace(() => this.#read(group));
  }

  #lags(nextRevision: number): boolean {
    return nextRevision <= this.#database.identity.revision - MAX_LAG;
  }

  /** Reads the log if a watch may cover a key with one of the prefixes. Null means any key. */
  #onChange(prefixes: readonly ByteString[] | null, isRelease = false): void {
    let isWanted = false;
    for (const prefix of prefixes ?? [""]) {
      if (isRelease) this.#endWaitsFor(prefix);
      this.#current.expect(prefix);
      for (const subscriber of this.#subscribers) {
        if (subscriber.prefix.startsWith(prefix) || prefix.startsWith(subscriber.prefix)) subscriber.onMissed();
      }
      isWanted ||= this.#current.some(prefix, () => true) || this.#lagging.some(prefix, () => true);
    }
    if (isWanted) {
      this.#unwantedNotifications = 0;
      return this.#readAll();
    }
    if (++this.#unwantedNotifications < MAX_UNWANTED_NOTIFICATIONS) return;
    this.#unwantedNotifications = 0;
    if (this.#watches.size + this.#subscribers.size === 0) this.#notifications.pause();
  }

  #endWaitsFor(key: ByteString): void {
    const waits: RemoteWatch[] = [];
    this.#current.forEachCovering(key, (watch) => {
      if (watch.request.mayEndAtDeletion === true) waits.push(watch);
    });
    if (waits.length > 0) this.#unwantedNotifications = 0;
    for (const watch of waits) watch.end(null, storeErrors.aborted("watch", undefined));
  }

  /** Handles the events of one row of a routed write. */
  #onEvents(events: readonly WatchEvent[], isCertain: boolean): void {
    let needsRead = this.#held.length >= MAX_HELD_EVENTS;
    for (const event of events) {
      const { key } = event.kv;
      const visit = (watch: RemoteWatch): void => {
        const { without, acceptsEarly } = watch.request;
        if (without.includes(event.type)) return;
        if (!needsRead && acceptsEarly?.(event, isCertain) === true) this.#held.push([watch, event]);
        else needsRead = true;
      };
      this.#current.expect(key);
      this.#current.forEachCovering(key, visit);
      this.#lagging.forEachCovering(key, () => (needsRead = true));
      for (const subscriber of this.#subscribers) {
        if (key.startsWith(subscriber.prefix)) subscriber.onEvent(event, isCertain);
      }
    }
    if (needsRead) this.#readAll();
    else if (!this.#current.isReading) this.#deliverHeld();
  }

  #deliverHeld(): void {
    for (const [watch, event] of this.#held.splice(0)) watch.addEarly(event);
  }

  get isEmpty(): boolean {
    return this.#watches.size === 0;
  }

  /** A poll that finds no new revision takes the place of a regular read of the log. */
  onPoll({ revision, notifies }: PollResult, isRepeated: boolean): void {
    const notifications = this.#notifications;
    if (notifications.isEnabled !== notifies) {
      notifications.isEnabled = notifies;
      if (!notifies) notifications.pause();
      else if (!this.isEmpty) notifications.listen();
    }
    const isBehind = this.#current.isBehind(revision) || this.#lagging.isBehind(revision);
    if (notifications.pollMs === SAFETY_POLL_MS) {
      if (!isBehind) this.#reschedulePoll(notifications.isListening ? 1.2 * LONG_POLL_MS : SAFETY_POLL_MS);
    } else if (isRepeated) {
      this.#reliesOnPolls = true;
      this.#reschedulePoll(2 * notifications.pollMs);
      if (isBehind) this.#readAll();
    }
  }

  onPollsInterrupted(): void {
    if (!this.#reliesOnPolls) return;
    this.#reliesOnPolls = false;
    this.#reschedulePoll(this.#notifications.pollMs / 2);
    this.#readAll();
  }

  close(): void {
    this.#timer?.cancel();
    for (const watch of this.#watches) watch.end(null, storeErrors.closed("watch"));
  }

  #readAll(): void {
    void outsideTrace(() => this.#read(this.#current));
    void outsideTrace(() => this.#read(this.#lagging));
  }

  async #read(group: WatchGroup): Promise<void> {
    group.isDue = true;
    if (group.isReading) return;
    group.isReading = true;
    while (group.isDue) {
      group.isDue = false;
      // This read finds them.
      if (group === this.#current) this.#held = [];
      if (!group.isEmpty) await this.#serve(group);
    }
    group.isReading = false;
    if (group === this.#current) this.#deliverHeld();
    // While notifications cause reads, the regular one is not needed.
    if (group === this.#current && this.#notifications.isListening) this.#reschedulePoll(this.#notifications.pollMs);
    else this.#schedulePoll();
  }

  async #serve(group: WatchGroup): Promise<void> {
    try {
      const changes = await group.read(this.#log);
      const receivers = group.deliver(changes);
      if (changes.covered < changes.revision) group.isDue = true;
      const lags = this.#lags(changes.covered + 1);
      if (lags === (group === this.#lagging)) return;
      // Without the watches that have a backlog of events, the others soon catch up.
      for (const watch of lags ? receivers : group.members) {
        group.delete(watch);
        this.#assign(watch);
      }
    } catch (error) {
      // The next poll retries.
      if (outlasts(error, true)) return;
      if (!(error instanceof QuorateError)) throw error;
      for (const watch of group.members) end(watch, error);
    }
  }

  #reschedulePoll(delayMs: number): void {
    this.#timer?.cancel();
    this.#timer = null;
    this.#schedulePoll(Math.min(delayMs, MAX_TIMER_MS));
  }

  #schedulePoll(delayMs = this.#notifications.pollMs): void {
    if (this.#timer !== null || this.#watches.size === 0) return;
    this.#timer = this.#clock.after(delayMs, () => {
      this.#timer = null;
      this.#readAll();
    });
  }
}

function end(watch: RemoteWatch, error: QuorateError): void {
  watch.end(error, error);
}
