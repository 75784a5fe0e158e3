/**
 * The single event queue of a simulation. Events are ordered by global virtual time, from which machine clocks may
 * drift. The queue reads no real clock and starts no timer. The caller supplies the function that lets promises settle
 * between events.
 */
import type { Deferral, Scheduled } from "../../environment.ts";
import { assert } from "../../errors.ts";

/** The work of an event. An object that implements `fire` can be scheduled without allocating a closure. */
export interface Action {
  fire(): void;
  /** Set if the event may be postponed while nothing else happens. */
  readonly deferral?: Deferral | null;
}

/** One event in the queue. All events share this class, so that comparisons stay monomorphic and cheap. */
class Entry implements Scheduled {
  /** The due time, in virtual milliseconds. */
  time: number;
  /** The scheduling sequence number, which breaks ties between equal times. */
  readonly order: number;
  /** Null once the event has been cancelled or has run. */
  action: Action | null;

  constructor(time: number, order: number, action: Action) {
    this.time = time;
    this.order = order;
    this.action = action;
  }

  cancel(): void {
    this.action = null;
  }
}

/** This many events without time advancing are treated as an infinite loop. */
const MAX_EVENTS_PER_INSTANT = 100_000;
/**
 * Cancelled events are first swept out when the heap reaches this size, and later when it has doubled since the last
 * sweep.
 */
const MIN_SWEEP_SIZE = 1024;

export class Timeline {
  readonly #settle: () => Promise<void>;
  #now = 0;
  #order = 0;
  #events = 0;
  /** A binary min-heap. The children of index i are 2i+1 and 2i+2, and no entry is due before its parent. */
  #heap: Entry[] = [];
  #sweepAt = MIN_SWEEP_SIZE;
  /**
   * A FIFO queue of the events that are due now. Heap entries with the same time were scheduled earlier, so they run
   * first.
   */
  #immediate: Entry[] = [];
  #immediateHead = 0;
  #running = false;
  #eventsThisInstant = 0;
  #busyAt = 0;

  /**
   * @param settle Resolves when all promise callbacks triggered by an event have run, as between two event-loop
   * iterations. On Node, `() => new Promise(setImmediate)` works, and `process.nextTick` is three times as fast.
   */
  constructor(settle: () => Promise<void>) {
    this.#settle = settle;
  }

  /** Virtual milliseconds since the start of the simulation, possibly fractional. */
  get now(): number {
    return this.#now;
  }

  /** The number of events that have run. */
  get events(): number {
    return this.#events;
  }

  /** When the last event that was not deferrable ran. */
  get busyAt(): number {
    return this.#busyAt;
  }

  /** Calls `visit` for each event that has yet to run, in no particular order. */
  forEach(visit: (action: Action, time: number) => void): void {
    for (const { action, time } of this.#heap) if (action !== null) visit(action, time);
    for (const { action, time } of this.#immediate) if (action !== null) visit(action, time);
  }

  /** Moves time forward without running events. The caller must have moved those that are due earlier. */
  skip(ms: number): void {
    assert(!this.#running, "time cannot be skipped while the timeline is running");
    this.#now += ms;
  }

  /** Schedules `run` at `time`. If that time has passed, it runs after the events that are already due. */
  at(time: number, run: () => void): Scheduled {
    return this.schedule(time, { fire: run });
  }

  /** Like `at`, but takes an `Action` instead of a function. */
  schedule(time: number, action: Action): Scheduled {
    if (time > this.#now) {
      const entry = new Entry(time, this.#order++, action);
      this.#push(entry);
      return entry;
    }
    // A NaN would silently corrupt the heap order.
    assert(time <= this.#now, `an event cannot be scheduled at ${time}: give a time in milliseconds`);
    const entry = new Entry(this.#now, this.#order++, action);
    this.#immediate.push(entry);
    return entry;
  }

  /**
   * Runs events until `until()` returns true or `forMs` have passed. The condition is checked at the start and after
   * each event. Resolves to its last result, and rejects if an event throws.
   */
  async run(forMs: number, until: () => boolean = never): Promise<boolean> {
    assert(forMs >= 0, `cannot advance time by ${forMs} ms: use 0 or more`);
    assert(!this.#running, "the timeline is already running: await the previous run first");
    this.#running = true;
    try {
      const end = this.#now + forMs;
      // Code that ran before this call may have left promise callbacks pending.
      await Promise.resolve();
      await this.#settle();
      while (!until()) {
        const action = this.#take(end);
        if (action === null) {
          this.#now = end;
          this.#eventsThisInstant = 0;
          return until();
        }
        this.#events++;
        action.fire();
        await this.#settle();
      }
      return true;
    } finally {
      this.#running = false;
    }
  }

  /**
   * Moves each future event to the time that `timeOf` returns, or leaves it if that is null. Used when a clock changes
   * rate or jumps, and when a link's bandwidth limit is lifted. Events that move into the past run immediately, in the
   * order of their new times.
   */
  reschedule(timeOf: (action: Action) => number | null): void {
    const heap = this.#heap;
    for (const entry of heap) {
      const time = entry.action === null ? null : timeOf(entry.action);
      if (time !== null) entry.time = time;
    }
    for (let at = (heap.length >> 1) - 1; at >= 0; at--) this.#siftDown(heap[at] as Entry, at);
  }

  /** Removes the next action that is due by `end` and advances the time to it. Returns null if there is none. */
  #take(end: number): Action | null {
    for (;;) {
      const first = this.#heap[0];
      const immediate = this.#immediate[this.#immediateHead];
      if (first !== undefined && (immediate === undefined || first.time <= this.#now)) {
        if (first.action !== null && first.time > end) return null;
        this.#pop();
        if (first.action !== null) return this.#begin(first, first.action);
      } else if (immediate !== undefined) {
        if (++this.#immediateHead === this.#immediate.length) {
          this.#immediate.length = 0;
          this.#immediateHead = 0;
        }
        if (immediate.action !== null) return this.#begin(immediate, immediate.action);
      } else {
        return null;
      }
    }
  }

  #begin(entry: Entry, action: Action): Action {
    entry.action = null;
    if (entry.time > this.#now) {
      this.#now = entry.time;
      this.#eventsThisInstant = 0;
    } else {
      this.#eventsThisInstant++;
      assert(
        this.#eventsThisInstant < MAX_EVENTS_PER_INSTANT,
        `${MAX_EVENTS_PER_INSTANT} events at ${this.#now} ms: something schedules itself without letting time pass`,
      );
    }
    if (!action.deferral) this.#busyAt = this.#now;
    return action;
  }

  #push(entry: Entry): void {
    if (this.#heap.length >= this.#sweepAt) this.#sweep();
    const heap = this.#heap;
    let child = heap.length;
    heap.push(entry);
    while (child > 0) {
      const parent = (child - 1) >> 1;
      const above = heap[parent] as Entry;
      if (!isBefore(entry, above)) break;
      heap[child] = above;
      child = parent;
    }
    heap[child] = entry;
  }

  #pop(): void {
    const last = this.#heap.pop();
    if (last !== undefined && this.#heap.length > 0) this.#siftDown(last, 0);
  }

  /** Places `entry` at index `parent` and sifts it down until the heap is ordered. */
  #siftDown(entry: Entry, parent: number): void {
    const heap = this.#heap;
    const size = heap.length;
    for (;;) {
      let child = 2 * parent + 1;
      if (child >= size) break;
      if (child + 1 < size && isBefore(heap[child + 1] as Entry, heap[child] as Entry)) child++;
      const below = heap[child] as Entry;
      if (!isBefore(below, entry)) break;
      heap[parent] = below;
      parent = child;
    }
    heap[parent] = entry;
  }

  /** Removes cancelled events from the heap. Most entries are timeouts that were cancelled before they expired. */
  #sweep(): void {
    const heap = this.#heap.filter(({ action }) => action !== null);
    this.#heap = heap;
    for (let at = (heap.length >> 1) - 1; at >= 0; at--) this.#siftDown(heap[at] as Entry, at);
    this.#sweepAt = Math.max(MIN_SWEEP_SIZE, 2 * heap.length);
  }
}

function isBefore(a: Entry, b: Entry): boolean {
  return a.time < b.time || (a.time === b.time && a.order < b.order);
}

function never(): boolean {
  return false;
}
