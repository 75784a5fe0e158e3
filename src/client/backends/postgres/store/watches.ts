/**
 * Serves watches by reading the log. One query serves all watches that are up to date, and another those that lag, so a
 * watch from an old revision does not delay the rest. Notifications only say when to read.
 */
import type { Clock, Scheduled } from "../../../../environment.ts";
import { QuorateError } from "../../../../errors.ts";
import { MAX_TIMER_MS } from "../../../../shared/arguments/times.ts";
import { outsideTrace } from "../../../../shared/tracing/context.ts";
import type { ByteString, WatchEvent } from "../../../../shared/wire/kv.ts";
import { historyLost } from "../../../connection/cluster-change.ts";
import { storeErrors } from "../../../connection/errors.ts";
import { checkRequest } from "../../../connection/remote/check-request.ts";
import { Freshness } from "../../../connection/remote/freshness.ts";
import type { InFlightCalls } from "../../../connection/remote/in-flight-calls.ts";
import { RemoteWatch } from "../../../connection/remote/remote-watch.ts";
import type { Watch, WatchCall, WatchRequest } from "../../../connection/store.ts";
import { hasCode, OperationContext } from "../../../context/operation-context.ts";
import { outlasts } from "../../../drivers/policy/failure-policy.ts";
import type { Database, Response, Statement } from "../connection/database.ts";
import { type Announcement, type Notifications, SAFETY_POLL_MS } from "./notifications.ts";
import { LONG_POLL_MS, type PollResult } from "./poller.ts";
import { byteaArray, bytesOf, decodeEvents, endOf, Reader } from "./wire.ts";

const CHANGES: Statement = { name: "changes", isWrite: false, kind: "urgent" };
const BUFFER_BYTES = 4 << 20;
const READ_TIMEOUT_MS = 5_000;
/** A revision is read as a whole, and one that deletes a range can have 1 GiB. */
const LARGE_READ_TIMEOUT_MS = 120_000;
/** With more distinct ranges, filtering in SQL costs more than it saves. */
const MAX_FILTERED_RANGES = 64;
/** A watch lags if it is this many revisions behind the last read of the log. */
const MAX_LAG = 1_000;
/**
 * PostgreSQL wakes every listening session for every write. A client that needs no prompt events stops listening after
 * this many notifications in a row that concern none of its watches.
 */
const MAX_UNWANTED_NOTIFICATIONS = 64;

interface Group {
  readonly isLagging: boolean;
  isReading: boolean;
  isDue: boolean;
}

export class Watches {
  readonly #database: Database;
  readonly #clock: Clock;
  readonly #inFlight: InFlightCalls;
  readonly #notifications: Notifications;
  readonly #freshness = new Freshness();
  /** Each watch, with the exclusive end of its range. */
  readonly #watches = new Map<RemoteWatch, ByteString>();
  readonly #current: Group = { isLagging: false, isReading: false, isDue: false };
  readonly #lagging: Group = { isLagging: true, isReading: false, isDue: false };
  #lastRead = 0;
  #unwantedNotifications = 0;
  /** Whether the timer is only a fallback for the polls of the inbox. */
  #reliesOnPolls = false;
  #timer: Scheduled | null = null;

  constructor(database: Database, clock: Clock, inFlight: InFlightCalls, notifications: Notifications) {
    this.#database = database;
    this.#clock = clock;
    this.#inFlight = inFlight;
    this.#notifications = notifications;
    notifications.onChange = (prefixes, isOwn) => this.#onChange(prefixes, isOwn);
    database.identity.onChange((reason) => {
      this.#lastRead = 0;
      this.#freshness.reset(0);
      for (const watch of this.#watches.keys()) {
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
    const watch = new RemoteWatch(request, {
      freshness: this.#freshness,
      bufferBytes: BUFFER_BYTES,
      onDrained: () => this.#readAll(),
      onStopped: stop,
      onEnd: () => {
        this.#watches.delete(watch);
        signal?.removeEventListener("abort", stop);
        release?.();
      },
    });
    signal?.addEventListener("abort", stop, { once: true });
    this.#watches.set(watch, endOf(request));
    if (endOf(request) <= request.key) end(watch, storeErrors.watchCanceled("mvcc: watcher range is empty"));
    this.#notifications.listen();
    this.#readAll();
    return watch;
  }

  /** Reads the log if a watch may cover a key with one of the prefixes. Null means any key. */
  #onChange(prefixes: readonly Announcement[] | null, isOwn: boolean): void {
    for (const [{ request }, rangeEnd] of this.#watches) {
      // A sender's read of its own handoff would compete with the consumer's, which starts the handler.
      if (isOwn && request.toleratesDelay === true) continue;
      const covers = ({ prefix, isDeletion }: Announcement): boolean =>
        prefix < rangeEnd &&
        prefix >= request.key.slice(0, prefix.length) &&
        !(isDeletion && request.without.includes("delete"));
      if (prefixes !== null && !prefixes.some(covers)) continue;
      this.#unwantedNotifications = 0;
      return this.#readAll();
    }
    if (++this.#unwantedNotifications < MAX_UNWANTED_NOTIFICATIONS) return;
    this.#unwantedNotifications = 0;
    if ([...this.#watches.keys()].every(({ request }) => request.toleratesDelay === true)) this.#notifications.pause();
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
    const isBehind = [...this.#watches.keys()].some(
      ({ isPaused, nextRevision }) => !isPaused && nextRevision <= revision,
    );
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
    for (const watch of this.#watches.keys()) watch.end(null, storeErrors.closed("watch"));
  }

  #readAll(): void {
    void outsideTrace(() => this.#read(this.#current));
    void outsideTrace(() => this.#read(this.#lagging));
  }

  async #read(group: Group): Promise<void> {
    group.isDue = true;
    if (group.isReading) return;
    group.isReading = true;
    while (group.isDue) {
      group.isDue = false;
      const isMember = ({ isPaused, nextRevision }: RemoteWatch): boolean =>
        !isPaused && group.isLagging === (nextRevision > 0 && nextRevision <= this.#lastRead - MAX_LAG);
      const watches = [...this.#watches.keys()].filter(isMember);
      if (watches.length > 0) await this.#serve(watches);
    }
    group.isReading = false;
    // While notifications cause reads, the regular one is not needed.
    if (!group.isLagging && this.#notifications.isListening) this.#reschedulePoll(this.#notifications.pollMs);
    else this.#schedulePoll();
  }

  async #serve(watches: readonly RemoteWatch[]): Promise<void> {
    const starts = watches.map(({ nextRevision }) => nextRevision).filter((revision) => revision > 0);
    const since = starts.reduce((a, b) => Math.min(a, b), Number.MAX_SAFE_INTEGER) - 1;
    const ranges = new Map(
      watches.map(({ request }) => [`${request.key.length} ${request.key}${request.rangeEnd}`, request]),
    );
    const filters = ranges.size > MAX_FILTERED_RANGES ? [] : [...ranges.values()];
    const bounds = [byteaArray(filters.map(({ key }) => key)), byteaArray(filters.map(endOf))];
    try {
      this.#deliver(watches, await this.#changes(since, bounds));
    } catch (error) {
      // The next poll retries.
      if (outlasts(error, true)) return;
      if (!(error instanceof QuorateError)) throw error;
      for (const watch of watches) end(watch, error);
    }
  }

  /** Doubles the timeout while a read times out although the server responds to one without events. */
  async #changes(since: number, bounds: readonly Buffer[]): Promise<Response> {
    const read = async (after: number, timeoutMs: number): Promise<Response> => {
      using ctx = OperationContext.forRequest(this.#clock, { label: "watch", timeoutMs }, () => undefined);
      return await this.#database.call(CHANGES, [after, ...bounds], ctx);
    };
    for (let timeoutMs = READ_TIMEOUT_MS; ; timeoutMs = Math.min(2 * timeoutMs, LARGE_READ_TIMEOUT_MS)) {
      try {
        return await read(since, timeoutMs);
      } catch (error) {
        if (!hasCode(error, "TIMEOUT") || this.#watches.size === 0) throw error;
        await read(Number.MAX_SAFE_INTEGER, READ_TIMEOUT_MS);
      }
    }
  }

  #deliver(watches: readonly RemoteWatch[], { header, body, rows }: Response): void {
    const compacted = body.number();
    const covered = new Reader(bytesOf(rows.at(-1)?.[0])).number();
    const events = decodeEvents(rows.slice(1, -1).map(([row]) => bytesOf(row)));
    const eventsByKey = watches.length > 1 ? Map.groupBy(events, ({ kv }) => kv.key) : null;
    for (const watch of watches) {
      const { key, rangeEnd } = watch.request;
      if (watch.nextRevision > 0 && watch.nextRevision < compacted) {
        end(watch, storeErrors.compacted(watch.nextRevision, compacted));
        continue;
      }
      watch.onCreated(header.revision);
      this.#buffer(watch, rangeEnd === "" && eventsByKey !== null ? (eventsByKey.get(key) ?? []) : events);
      if (!watch.isPaused) watch.recordProgress(covered);
    }
    this.#lastRead = Math.max(this.#lastRead, header.revision);
    if (covered < header.revision) this.#readAll();
  }

  /** Pauses the watch if its buffer fills up. It then reads the remaining events again. */
  #buffer(watch: RemoteWatch, events: readonly WatchEvent[]): void {
    const { key, without, prevKv } = watch.request;
    const rangeEnd = this.#watches.get(watch) ?? "";
    const inRange = events.filter(({ kv }) => kv.key >= key && kv.key < rangeEnd);
    const matching = (prevKv ? withCommittedPrevKvs(inRange) : inRange).filter(({ type }) => !without.includes(type));
    if (matching.length > 0) this.#notifications.listen();
    for (const [revision, batch] of Map.groupBy(matching, ({ kv }) => kv.modRevision)) {
      watch.addEvents(revision, prevKv ? batch : batch.map((event) => ({ ...event, prevKv: null })));
      watch.isPaused = watch.isFull;
      if (watch.isPaused) return;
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

/** As in etcd, an event's `prevKv` is from the previous revision, even if its transaction put the key and then deleted it. */
function withCommittedPrevKvs(events: readonly WatchEvent[]): readonly WatchEvent[] {
  const isOverwrite = ({ kv, prevKv }: WatchEvent): boolean => prevKv?.modRevision === kv.modRevision;
  if (!events.some(isOverwrite)) return events;
  const committed = new Map<ByteString, WatchEvent["prevKv"]>();
  return events.map((event) => {
    if (isOverwrite(event)) return { ...event, prevKv: committed.get(event.kv.key) ?? null };
    committed.set(event.kv.key, event.prevKv);
    return event;
  });
}

function end(watch: RemoteWatch, error: QuorateError): void {
  watch.end(error, error);
}
