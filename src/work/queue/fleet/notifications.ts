/**
 * Keeps a consumer's watches open.
 *
 *     on duty ───▶ all wake-up keys and control keys (the pause key, and those of `roster.ts`)
 *     off duty ──▶ the wake-up keys of its own partitions, and the control keys
 *     either way ▶ the consumers, unless its scans read them (`fleet-view.ts`)
 *
 * Narrowing takes a read and a watch for each partition. A consumer in a small fleet, or in a client with many
 * consumers, therefore keeps the single watch of a quiet queue, and ignores the wake-ups that it would not have received.
 *
 * The first watch starts from what the registration has read. The watches follow the cluster's leader, which sees commits before the other members.
 */

import type { Store } from "../../../client/connection/store.ts";
import { type KeyRange, type Listing, listAndWatch, type RangeState } from "../../../client/kv/list-and-watch.ts";
import { prefixEnd, prefixRange } from "../../../client/kv/requests.ts";
import { inBackground } from "../../../shared/arguments/background.ts";
import { outsideTrace } from "../../../shared/tracing/context.ts";
import type { WatchEvent } from "../../../shared/wire/kv.ts";
import { type Layout, visiblePartition } from "../../storage/layout.ts";
import type { PauseState } from "../store/pause.ts";
import { countConsumer, hasManyConsumers } from "./consumer-count.ts";
import type { Partitions } from "./partitions.ts";

/** A queue is quiet until a consumer has ignored this many wake-ups in one period. */
const MAX_IGNORED = 16;
const PERIOD_MS = 30_000;

interface Watched {
  readonly store: Store;
  readonly layout: Layout;
  readonly partitions: Partitions;
  readonly pause: PauseState;
  readonly signal: AbortSignal;
  readonly onChange: () => void;
}

export class Notifications {
  readonly #watched: Watched;
  /** The open watches, by range. */
  readonly #watches = new Map<string, AbortController>();
  /** Null unless `run` is in progress. */
  #running: PromiseWithResolvers<void> | null = null;
  #route: number | undefined;
  /** Whether the consumer acts on the wake-ups of other consumers' partitions. */
  #attendsAll = true;
  #hasWatched = false;
  #ignored = { count: 0, until: Number.NEGATIVE_INFINITY };

  constructor(watched: Watched) {
    this.#watched = watched;
    const { fleet } = watched.partitions;
    fleet.onChange((_, seen) => {
      if (!this.#hasWatched) this.#openWatches(seen && { kvs: seen.controlKeys, revision: seen.revision });
      if (!fleet.isWatched) return;
      this.#onRosterChange();
      watched.onChange();
    });
  }

  /** Updates `partitions` and `pause` until the signal is aborted or the store is closed. */
  async run(): Promise<void> {
    const { signal, store } = this.#watched;
    if (signal.aborted) return;
    const stop = (): void => this.#running?.resolve();
    this.#running = Promise.withResolvers();
    signal.addEventListener("abort", stop);
    countConsumer(store, 1);
    try {
      this.#route = store.preferLeader?.();
      await this.#running.promise;
    } finally {
      countConsumer(store, -1);
      this.#running = null;
      signal.removeEventListener("abort", stop);
      this.#closeWatches();
    }
  }

  /** Starts to watch the consumers. */
  followFleet(): void {
    const { partitions, signal } = this.#watched;
    if (this.#running === null || partitions.fleet.isWatched) return;
    outsideTrace(() => partitions.fleet.watch(signal)).catch(this.#running.reject);
  }

  /** Only an idle consumer stops watching other partitions. A busy one must learn of more urgent messages there. */
  onIdle(): void {
    const { partitions, store } = this.#watched;
    if (!this.#attendsAll || partitions.roster.isOnDuty(store.clock.now())) return;
    this.#attendsAll = false;
    if (!hasManyConsumers(store) && partitions.roster.isLarge) this.#narrow();
  }

  #onIgnored(now: number): void {
    const { partitions } = this.#watched;
    if (now >= this.#ignored.until) this.#ignored = { count: 0, until: now + PERIOD_MS };
    if (++this.#ignored.count >= MAX_IGNORED && partitions.emptiness.watchesAll) this.#narrow();
  }

  #narrow(): void {
    this.#watched.partitions.emptiness.watchesAll = false;
    this.#openWatches();
  }

  #ranges(): readonly KeyRange[] {
    const { layout, partitions } = this.#watched;
    if (partitions.emptiness.watchesAll) return [prefixRange(layout.wakes)];
    const ranges: KeyRange[] = [];
    for (let partition = 0; partition < layout.partitions; partition++) {
      if (partitions.isOwn(partition)) ranges.push({ key: layout.wake(partition), rangeEnd: "" });
    }
    return [...ranges, { key: layout.roster, rangeEnd: prefixEnd(layout.wakes) }];
  }

  #openWatches(listing?: Listing): void {
    if (this.#running === null) return;
    const wanted = new Map(this.#ranges().map((range) => [range.key, range]));
    this.#closeWatches(wanted);
    for (const [key, range] of wanted) {
      if (this.#watches.has(key)) continue;
      const controller = new AbortController();
      this.#watches.set(key, controller);
      outsideTrace(() => this.#watch(range, controller.signal, listing)).catch(this.#running.reject);
    }
  }

  #closeWatches(except?: ReadonlyMap<string, unknown>): void {
    for (const [key, controller] of this.#watches) {
      if (except?.has(key) === true) continue;
      controller.abort(this.#watched.signal.reason);
      this.#watches.delete(key);
    }
  }

  async #watch(range: KeyRange, signal: AbortSignal, listing?: Listing): Promise<void> {
    const { store, layout, partitions, pause, onChange } = this.#watched;
    // A new consumer scans every partition, so it needs no earlier wake-ups.
    const isFirst = !this.#hasWatched;
    this.#hasWatched = true;
    let isListing = true;
    let generation: number | undefined;
    const acceptsEarly = ({ type, kv }: WatchEvent): boolean => type === "put" && kv.key < layout.roster;
    const isUnordered = store.databaseServer !== undefined;
    for await (const state of listAndWatch(
      store,
      isUnordered ? { ...range, acceptsEarly } : range,
      inBackground({ signal }),
      [],
      isFirst ? (listing ?? layout.roster) : range.key,
    )) {
      if (signal.aborted) return;
      if (isFirst && isListing) partitions.watchFrom(state.revision, store.clock.now());
      const hasWoken = this.#applyWakeUps(state, isListing, isUnordered && state.generation === generation);
      generation = state.generation;
      const hasChanged = range.rangeEnd !== "" && this.#applyControlKeys(state, isListing);
      isListing = false;
      if (hasWoken || hasChanged) onChange();
      const route = store.preferLeader?.();
      if (route === this.#route || pause.isPaused) continue;
      this.#route = route;
      this.#closeWatches();
      this.#openWatches();
    }
    if (!signal.aborted) this.#running?.resolve();
  }

  /**
   * Returns whether a partition needs a scan.
   * @param mayBeLate whether a lower revision than before means that the wake-up was overtaken
   */
  #applyWakeUps({ events, revision }: RangeState, isListing: boolean, mayBeLate: boolean): boolean {
    const { store, layout, partitions } = this.#watched;
    const now = store.clock.now();
    const { emptiness } = partitions;
    // Revisions can decrease after a restore.
    if (revision < emptiness.wokenAt && !mayBeLate) [emptiness.emptyAt, emptiness.wokenAt] = [null, revision];
    let hasWoken = false;
    for (const { kv, prevKv } of events) {
      if (kv.key >= layout.roster) continue;
      // A store of an earlier release can still hold the wake-up key of a hidden partition.
      const partition = Number.parseInt(kv.key.slice(layout.wakes.length), 16);
      const visible = visiblePartition(partition);
      emptiness.wokenAt = Math.max(emptiness.wokenAt, kv.modRevision);
      if (isListing && partitions.wasWokenAt(visible, kv.modRevision)) continue;
      if (!this.#attendsAll && !partitions.isOwn(visible)) {
        if (!isListing) this.#onIgnored(now);
        continue;
      }
      // An event with a previous value comes from a repeated listing, which may have skipped wake-ups.
      const names = isListing || prevKv !== null ? "" : kv.value;
      partitions.wake(visible, kv.modRevision, now, names, mayBeLate);
      hasWoken = true;
    }
    return hasWoken;
  }

  /** Returns whether the change concerns this consumer. */
  #applyControlKeys({ events, kvs }: RangeState, isListing: boolean): boolean {
    const { store, layout, partitions, pause } = this.#watched;
    const changes = events.filter(({ kv }) => kv.key >= layout.roster);
    if (changes.length === 0 && !isListing) return false;
    const { rank } = partitions.roster;
    const { paused, helpCalls, enrolments } = layout;
    const now = store.clock.now();
    // The pause key may have been deleted between two watches.
    if (isListing && !kvs.has(paused)) pause.wake();
    for (const { kv, type, prevKv } of changes) {
      if (kv.key === paused) {
        pause.observe(type === "put");
        partitions.wakeAll(now);
      } else if (type === "put" && kv.key.startsWith(helpCalls)) {
        const tier = Number(kv.key.slice(helpCalls.length));
        partitions.roster.recordCall(tier, kv.modRevision, now, !isListing && prevKv === null);
      }
    }
    const enrolled = [...kvs.values()].filter(({ key }) => key.startsWith(enrolments));
    partitions.roster.setEnrolled(new Map(enrolled.map(({ key, value }) => [key.slice(enrolments.length), value])));
    this.#onRosterChange();
    // A consumer that is not idle may now have to call for help.
    if (isListing || rank !== partitions.roster.rank || !partitions.areClean) return true;
    return changes.some(({ kv }) => !kv.key.startsWith(enrolments));
  }

  #onRosterChange(): void {
    const { store, partitions } = this.#watched;
    const now = store.clock.now();
    if (!this.#attendsAll && partitions.roster.isOnDuty(now)) {
      partitions.wakeToHelp(now);
      this.#attendsAll = partitions.emptiness.watchesAll = true;
    }
    this.#openWatches();
  }
}
