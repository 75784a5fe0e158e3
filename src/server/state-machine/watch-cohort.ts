/**
 * A cohort is a group of watchers that have received all events up to the same revision, and advance together.
 *
 * The cohort stores the position, so updating one number advances a million watchers. When two cohorts reach the same
 * revision, the smaller is merged into the larger, so a watcher changes cohort at most log n times while catching up.
 */
import type { WatchEvent } from "../../shared/wire/kv.ts";
import type { Watcher, WatchRequest, WatchSink } from "./watch.ts";

export class Cohort {
  /** The first revision that has not been delivered to the cohort's watchers. */
  nextRevision: number;
  readonly members: Set<WatcherState> = new Set();

  constructor(nextRevision: number) {
    this.nextRevision = nextRevision;
  }

  /** Merges two cohorts at the same revision, and returns the merged cohort. */
  static merge(a: Cohort, b: Cohort): Cohort {
    const [large, small] = a.members.size >= b.members.size ? [a, b] : [b, a];
    for (const watcher of small.members) {
      watcher.cohort = large;
      large.members.add(watcher);
    }
    small.members.clear();
    return large;
  }

  add(watcher: WatcherState): void {
    watcher.cohort = this;
    this.members.add(watcher);
  }
}

/** The part of `WatchHub` that a watcher uses. */
export interface WatcherOwner {
  readonly currentRevision: number;
  resume(watcher: WatcherState): void;
  cancel(watcher: WatcherState): void;
}

export class WatcherState implements Watcher {
  readonly request: WatchRequest;
  readonly sink: WatchSink;
  readonly #owner: WatcherOwner;
  /** Null while the watcher is paused, and after it has ended. */
  cohort: Cohort | null = null;
  /** The next revision to deliver. Used only while the watcher has no cohort. */
  ownNextRevision: number;
  /** The events collected for this watcher in the current pass. */
  pending: WatchEvent[] | null = null;
  /** The number of watchers, including this one, whose `pending` begins with the same change as this watcher's. */
  fanOut = 0;

  constructor(owner: WatcherOwner, request: WatchRequest, sink: WatchSink, nextRevision: number) {
    this.#owner = owner;
    this.request = request;
    this.sink = sink;
    this.ownNextRevision = nextRevision;
  }

  get nextRevision(): number {
    return this.cohort === null ? this.ownNextRevision : this.cohort.nextRevision;
  }

  get synced(): boolean {
    return this.nextRevision > this.#owner.currentRevision;
  }

  resume(): void {
    this.#owner.resume(this);
  }

  cancel(): void {
    this.#owner.cancel(this);
  }

  /** Leaves the current cohort, if any, and saves the position in `ownNextRevision`. */
  leaveCohort(): void {
    if (this.cohort === null) return;
    this.ownNextRevision = this.cohort.nextRevision;
    this.cohort.members.delete(this);
    this.cohort = null;
  }
}
