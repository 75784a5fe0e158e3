/**
 * Delivers changes to watchers, each from its own start revision, in order and without gaps or duplicates.
 *
 *      compacted │        history         │ published
 *     ───────────┼────────────────────────┼──────────▶ revision
 *                │   ● lagging ●          │● synced        ● future
 *                │   └─ catchUp ──────────▶└─ publish ─────▶
 *
 * Watchers at the same revision form a cohort. `publish` advances the synced cohort over the newest changes. `catchUp`
 * advances the lagging cohorts through the history, round-robin and in bounded passes, merging any that reach the same
 * revision.
 *
 * When a sink applies backpressure, its watcher leaves the cohort and keeps only its next revision. No events are
 * buffered for a slow client; they are read from the history later. If that history is compacted first, the sink is
 * notified and the watcher ends.
 *
 * This module must not depend on sink implementations, streams or time.
 */
import { assert, GrpcStatus, QuorateError } from "../../errors.ts";
import type { WatchEvent } from "../../shared/wire/kv.ts";
import type { HistorySource, KeyRecord } from "./record.ts";
import type { Watcher, WatchRequest, WatchSink } from "./watch.ts";
import { Cohort, type WatcherOwner, WatcherState } from "./watch-cohort.ts";
import { isEmptyRange, isWatched, WatchIndex } from "./watch-index.ts";

/** Cumulative counters since the hub was created. */
export interface WatchCounters {
  /** Changes read from the history, once for each pass over them. */
  changes: number;
  /** Index nodes or watchers examined to find the watchers of those changes. */
  lookups: number;
  /** Events delivered to sinks. */
  events: number;
}

/** Work limits (changes visited plus events collected) for one pass. They bound the number of buffered events. */
const MAX_PUBLISH_PASS_WORK = 100_000;
const MAX_CATCH_UP_PASS_WORK = 1_000;
/**
 * A lagging cohort up to this size is scanned directly, because the index would return every watcher of the key,
 * possibly 100,000.
 */
const MAX_SCANNED_COHORT_SIZE = 64;
/** Skipping this many matching watchers of other cohorts counts as the same work as one event. */
const SKIPPED_WATCHERS_PER_EVENT = 64;

export class WatchHub {
  #source: HistorySource;
  readonly #wake: () => void;
  readonly #index = new WatchIndex<WatcherState>();
  /** The last published revision. */
  #published: number;
  #synced: Cohort;
  /** Lagging cohorts by next revision. They are served in insertion order. */
  readonly #lagging = new Map<number, Cohort>();
  readonly #future = new Map<number, Cohort>();
  readonly #paused = new Set<WatcherState>();
  #size = 0;
  #isInPass = false;
  #catchingUp = false;
  readonly #owner: WatcherOwner;
  readonly counters: WatchCounters = { changes: 0, lookups: 0, events: 0 };

  /**
   * @param wake called when a watcher starts to lag while no other is lagging, so that the owner can schedule `catchUp`
   */
  constructor(source: HistorySource, wake: () => void = () => undefined) {
    this.#source = source;
    this.#wake = wake;
    this.#published = source.revision;
    this.#synced = new Cohort(source.revision + 1);
    const revision = (): number => this.#source.revision;
    this.#owner = {
      get currentRevision() {
        return revision();
      },
      resume: (watcher) => this.#resume(watcher),
      cancel: (watcher) => this.#end(watcher),
    };
  }

  /** The number of watchers that have not been cancelled or ended by a compaction. */
  get size(): number {
    return this.#size;
  }

  /** Watchers that are catching up, or paused because their client reads too slowly. */
  get slow(): number {
    let count = this.#paused.size;
    for (const { members } of this.#lagging.values()) count += members.size;
    return count;
  }

  /** True if a cohort is lagging, so `catchUp` should be called. */
  get hasWork(): boolean {
    return this.#lagging.size > 0;
  }

  /**
   * Starts a watcher. The sink is never called before this method returns. If the start revision is compacted, a later
   * `catchUp` reports that.
   * @throws QuorateError if the range is empty
   */
  watch(request: WatchRequest, sink: WatchSink): Watcher {
    if (isEmptyRange(request)) {
      throw new QuorateError("WATCH_RANGE_EMPTY", GrpcStatus.invalidArgument, "mvcc: watcher range is empty");
    }
    const next = request.startRevision > 0 ? request.startRevision : this.#source.revision + 1;
    const watcher = new WatcherState(this.#owner, request, sink, next);
    this.#index.add(request, watcher);
    this.#size += 1;
    this.#assignCohort(watcher);
    return watcher;
  }

  /**
   * Delivers all changes since the last call to the synced watchers. Call it once per applied batch, and before
   * applying a compaction to the source. If their next revision has already been compacted, the synced watchers are
   * ended instead.
   */
  publish(): void {
    while (this.#published < this.#source.revision) {
      if (this.#synced.nextRevision < this.#source.compactRevision) {
        this.#endCohort(this.#synced);
        this.#skipTo(this.#source.revision);
        return;
      }
      this.#runPass(this.#synced, this.#source.revision, MAX_PUBLISH_PASS_WORK);
    }
  }

  /**
   * Replays history to lagging cohorts, round-robin. Stops after about `maxChanges` units of work (changes visited plus
   * events delivered), but never splits a revision.
   * @returns true if any cohort is still lagging
   */
  catchUp(maxChanges: number): boolean {
    let work = 0;
    this.#catchingUp = true;
    while (work < maxChanges) {
      const first = this.#lagging.entries().next();
      if (first.done === true) break;
      const [next, cohort] = first.value;
      this.#lagging.delete(next);
      if (next < this.#source.compactRevision) {
        work += cohort.members.size;
        this.#endCohort(cohort);
      } else {
        work += 1 + this.#runPass(cohort, this.#published, Math.min(MAX_CATCH_UP_PASS_WORK, maxChanges - work));
      }
    }
    this.#catchingUp = false;
    return this.#lagging.size > 0;
  }

  /** Called after a compaction. Ends the lagging and paused watchers whose next revision has been compacted. */
  compacted(): void {
    const compactRevision = this.#source.compactRevision;
    for (const [next, cohort] of this.#lagging) {
      if (next >= compactRevision) continue;
      this.#lagging.delete(next);
      this.#endCohort(cohort);
    }
    for (const watcher of this.#paused) {
      if (watcher.ownNextRevision >= compactRevision) continue;
      this.#end(watcher);
      watcher.sink.compacted(watcher, compactRevision);
    }
  }

  /**
   * Switches to a new source after a snapshot is installed. Each watcher continues from its next revision, or ends if
   * that revision is compacted.
   */
  replaceSource(source: HistorySource): void {
    assert(!this.#isInPass, "the source of a watch hub was replaced while it was being read");
    this.#source = source;
    this.#skipTo(source.revision);
    this.compacted();
  }

  /** Sets the published revision without delivering the skipped changes, and reclassifies every cohort accordingly. */
  #skipTo(revision: number): void {
    const cohorts = [this.#synced, ...this.#lagging.values(), ...this.#future.values()];
    this.#lagging.clear();
    this.#future.clear();
    this.#published = revision;
    this.#synced = new Cohort(revision + 1);
    for (const cohort of cohorts) this.#registerCohort(cohort);
  }

  /** Adds a watcher that has no cohort to the cohort for its next revision, creating the cohort if necessary. */
  #assignCohort(watcher: WatcherState): void {
    const next = watcher.ownNextRevision;
    const existing = next === this.#published + 1 ? this.#synced : this.#cohortsFor(next).get(next);
    if (existing !== undefined) {
      existing.add(watcher);
      return;
    }
    const cohort = new Cohort(next);
    cohort.add(watcher);
    this.#registerCohort(cohort);
  }

  /** Registers a cohort as synced, lagging or future, and merges it with any cohort at the same revision. */
  #registerCohort(cohort: Cohort): void {
    const next = cohort.nextRevision;
    if (next === this.#published + 1) {
      this.#synced = Cohort.merge(this.#synced, cohort);
      return;
    }
    if (cohort.members.size === 0) return;
    const cohorts = this.#cohortsFor(next);
    const existing = cohorts.get(next);
    cohorts.set(next, existing === undefined ? cohort : Cohort.merge(existing, cohort));
    if (cohorts === this.#lagging && cohorts.size === 1 && !this.#catchingUp) this.#wake();
  }

  #cohortsFor(next: number): Map<number, Cohort> {
    return next <= this.#published ? this.#lagging : this.#future;
  }

  /**
   * Advances a cohort to revision `upTo`, or until `maxWork` is used up, but by at least one revision. Merges the
   * cohorts that it reaches, and delivers the collected events. Returns the amount of work done.
   */
  #runPass(start: Cohort, upTo: number, maxWork: number): number {
    assert(!this.#isInPass, "a watch sink called publish or catchUp");
    this.#isInPass = true;
    const publishing = start === this.#synced;
    const waiting = publishing ? this.#future : this.#lagging;
    const touched: WatcherState[] = [];
    const first = start.nextRevision;
    let current = start;
    let revision = first - 1;
    let end = upTo;
    let work = 0;

    const advanceTo = (next: number): void => {
      while (revision < next) {
        revision += 1;
        const reached = waiting.get(revision);
        if (reached === undefined) continue;
        waiting.delete(revision);
        current = Cohort.merge(current, reached);
      }
    };
    let event: ChangeEvents;
    const collectEvent = (watcher: WatcherState): void => {
      if (watcher.cohort !== current) {
        work += 1 / SKIPPED_WATCHERS_PER_EVENT;
        return;
      }
      const { request } = watcher;
      if (event.record.deleted ? request.noDelete : request.noPut) return;
      const watchEvent = request.prevKv ? event.withPrevious : event.plain;
      if (watcher.pending === null) {
        watcher.pending = [watchEvent];
        touched.push(watcher);
      } else {
        watcher.pending.push(watchEvent);
      }
      work += 1;
    };
    this.#source.forEachChange(first, (record) => {
      if (record.modRevision > upTo) return false;
      if (record.modRevision !== revision) {
        if (work >= maxWork) {
          end = record.modRevision - 1;
          return false;
        }
        advanceTo(record.modRevision);
      }
      work += 1;
      this.counters.changes += 1;
      event = new ChangeEvents(this.#source, record);
      const before = touched.length;
      if (publishing || current.members.size > MAX_SCANNED_COHORT_SIZE) {
        this.counters.lookups += this.#index.match(record.key, collectEvent);
      } else {
        this.counters.lookups += current.members.size;
        for (const watcher of current.members) if (isWatched(watcher.request, record.key)) collectEvent(watcher);
      }
      for (let index = before; index < touched.length; index++)
        (touched[index] as WatcherState).fanOut = touched.length - before;
      return true;
    });
    advanceTo(end);

    current.nextRevision = end + 1;
    if (publishing) {
      this.#published = end;
      this.#synced = current;
      advanceTo(end + 1);
      this.#synced = current;
    } else {
      this.#registerCohort(current);
    }
    this.#deliver(touched, end);
    this.#isInPass = false;
    return work;
  }

  #deliver(touched: readonly WatcherState[], revision: number): void {
    for (const watcher of touched) {
      const events = watcher.pending ?? [];
      watcher.pending = null;
      // Another watcher's sink may have cancelled this watcher during the loop.
      if (watcher.cohort === null) continue;
      this.counters.events += events.length;
      if (watcher.sink.events(watcher, events, revision, watcher.fanOut) || watcher.cohort === null) continue;
      watcher.leaveCohort();
      this.#paused.add(watcher);
    }
  }

  #resume(watcher: WatcherState): void {
    if (!this.#paused.delete(watcher)) return;
    this.#assignCohort(watcher);
  }

  #end(watcher: WatcherState): void {
    if (!this.#index.remove(watcher.request, watcher)) return;
    watcher.leaveCohort();
    this.#paused.delete(watcher);
    this.#size -= 1;
  }

  #endCohort(cohort: Cohort): void {
    for (const watcher of cohort.members) {
      this.#end(watcher);
      watcher.sink.compacted(watcher, this.#source.compactRevision);
    }
  }
}

/** Lazily builds the event for a change, with or without `prevKv`, so that all watchers share it. */
class ChangeEvents {
  readonly record: KeyRecord;
  readonly #source: HistorySource;
  #plain: WatchEvent | null = null;
  #withPrevious: WatchEvent | null = null;

  constructor(source: HistorySource, record: KeyRecord) {
    this.#source = source;
    this.record = record;
  }

  get plain(): WatchEvent {
    this.#plain ??= { type: this.record.deleted ? "delete" : "put", kv: this.record, prevKv: null };
    return this.#plain;
  }

  get withPrevious(): WatchEvent {
    if (this.#withPrevious === null) {
      // A change at the compacted revision has no previous version, even if that version is still in memory. Events
      // must not depend on how far a member has swept.
      const compacted = this.record.modRevision <= this.#source.compactRevision;
      const prevKv = compacted ? null : this.#source.previous(this.record);
      this.#withPrevious = prevKv === null ? this.plain : { ...this.plain, prevKv };
    }
    return this.#withPrevious;
  }
}
