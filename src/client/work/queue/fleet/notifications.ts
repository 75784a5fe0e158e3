/**
 * Keeps a consumer's watches open.
 *
 *     on duty ───▶ all wake-up keys and control keys (the pause key, and those of `roster.ts`)
 *     off duty ──▶ the wake-up keys of its own partitions, and the control keys
 *     in a fleet ▶ also the consumers
 *
 * The watches follow the cluster's leader, which sees commits before the other members.
 */
import { outsideTrace } from "../../../../shared/tracing/context.ts";
import type { Store } from "../../../connection/store.ts";
import { type KeyRange, listAndWatch, type RangeState } from "../../../kv/list-and-watch.ts";
import { prefixEnd, prefixRange } from "../../../kv/requests.ts";
import { isHidden, type Layout, visiblePartition } from "../store/layout.ts";
import type { PauseState } from "../store/pause.ts";
import { membersOf, type Partitions } from "./partitions.ts";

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
  #watchesAll = true;

  constructor(watched: Watched) {
    this.#watched = watched;
  }

  /** Updates `partitions` and `pause` until the signal is aborted or the store is closed. */
  async run(): Promise<void> {
    const { signal, store } = this.#watched;
    if (signal.aborted) return;
    const stop = (): void => this.#running?.resolve();
    this.#running = Promise.withResolvers();
    signal.addEventListener("abort", stop);
    try {
      this.#route = store.preferLeader?.();
      this.#openWatches();
      await this.#running.promise;
    } finally {
      this.#running = null;
      signal.removeEventListener("abort", stop);
      this.#closeWatches();
    }
  }

  /** Starts to watch the consumers if they form a fleet. */
  followFleet(): void {
    const { partitions } = this.#watched;
    if (partitions.areMembersWatched || !partitions.roster.isFleet) return;
    partitions.areMembersWatched = true;
    this.#openWatches();
  }

  /** Only an idle consumer stops watching other partitions. A busy one must learn of more urgent messages there. */
  onIdle(): void {
    const { partitions, store } = this.#watched;
    if (!this.#watchesAll || partitions.roster.isOnDuty(store.clock.now())) return;
    this.#watchesAll = false;
    this.#openWatches();
  }

  #ranges(): readonly KeyRange[] {
    const { layout, partitions } = this.#watched;
    const ranges: KeyRange[] = partitions.areMembersWatched ? [prefixRange(layout.consumers)] : [];
    if (this.#watchesAll) return [...ranges, prefixRange(layout.wakes)];
    for (let partition = 0; partition < layout.partitions; partition++) {
      if (partitions.isOwn(partition)) ranges.push({ key: layout.wake(partition), rangeEnd: "" });
    }
    return [...ranges, { key: layout.roster, rangeEnd: prefixEnd(layout.wakes) }];
  }

  #openWatches(): void {
    if (this.#running === null) return;
    const wanted = new Map(this.#ranges().map((range) => [range.key, range]));
    this.#closeWatches(wanted);
    for (const [key, range] of wanted) {
      if (this.#watches.has(key)) continue;
      const controller = new AbortController();
      this.#watches.set(key, controller);
      outsideTrace(() => this.#watch(range, controller.signal)).catch(this.#running.reject);
    }
  }

  #closeWatches(except?: ReadonlyMap<string, unknown>): void {
    for (const [key, controller] of this.#watches) {
      if (except?.has(key) === true) continue;
      controller.abort();
      this.#watches.delete(key);
    }
  }

  async #watch(range: KeyRange, signal: AbortSignal): Promise<void> {
    const { store, layout, partitions, pause, onChange } = this.#watched;
    let isListing = true;
    for await (const state of listAndWatch(store, range, { signal })) {
      if (signal.aborted) return;
      if (range.key === layout.consumers) {
        partitions.assign(membersOf(layout, [...state.kvs.values()]), store.clock.now());
        this.#onRosterChange();
      } else {
        this.#applyWakeUps(state, isListing);
        if (range.rangeEnd !== "") this.#applyControlKeys(state, isListing);
      }
      isListing = false;
      onChange();
      const route = store.preferLeader?.();
      if (route === this.#route || pause.isPaused) continue;
      this.#route = route;
      this.#closeWatches();
      this.#openWatches();
    }
    if (!signal.aborted) this.#running?.resolve();
  }

  #applyWakeUps({ events }: RangeState, isListing: boolean): void {
    const { store, layout, partitions } = this.#watched;
    const now = store.clock.now();
    for (const { kv, prevKv } of events) {
      if (kv.key >= layout.roster) continue;
      // Only earlier releases put the wake-up key of a hidden partition.
      const partition = Number.parseInt(kv.key.slice(layout.wakes.length), 16);
      // An event with a previous value comes from a repeated listing, which may have skipped wake-ups.
      const names = isListing || prevKv !== null || isHidden(partition) ? "" : kv.value;
      partitions.wake(visiblePartition(partition), kv.modRevision, now, names);
    }
  }

  #applyControlKeys({ events, kvs }: RangeState, isListing: boolean): void {
    const { store, layout, partitions, pause } = this.#watched;
    const changes = events.filter(({ kv }) => kv.key >= layout.roster);
    if (changes.length === 0 && !isListing) return;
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
    const enrolled = [...kvs.keys()].filter((key) => key.startsWith(enrolments));
    partitions.roster.setEnrolled(new Set(enrolled.map((key) => key.slice(enrolments.length))));
    this.#onRosterChange();
  }

  #onRosterChange(): void {
    const { store, partitions } = this.#watched;
    const now = store.clock.now();
    if (!this.#watchesAll && partitions.roster.isOnDuty(now)) {
      this.#watchesAll = true;
      partitions.wakeToHelp(now);
    }
    this.#openWatches();
  }
}
