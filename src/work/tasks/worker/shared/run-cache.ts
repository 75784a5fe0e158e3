/**
 * Bounds the runs that a worker keeps in memory while they only wait, so that their tasks continue without a replay.
 *
 * A waiting run first keeps its claim for a short time, which saves the suspension, the resumption and the next claim.
 * Its task is then suspended, and a long run is cached. It continues if this worker claims the task, and `cached-claim.ts`
 * finds that unchanged. A cached run holds nothing in the store, and may be evicted at any time.
 */

import type { Store } from "../../../../client/connection/store.ts";
import type { Scheduled } from "../../../../environment.ts";
import { needsMailbox, type Suspension } from "../../format/task/record.ts";

export interface RunCacheLimits {
  /** For how long a waiting run keeps its claim. A crash in that time costs an attempt. */
  readonly stayMs: number;
  /** The steps of a cached run. A shorter replay is cheap, and refreshes what the handler computes outside steps. */
  readonly minSteps: number;
  /** For how long after its last replay a run may continue without one. */
  readonly maxAgeMs: number;
  /** For all runs of a worker. */
  readonly maxBytes: number;
}

export const DEFAULT_LIMITS: RunCacheLimits = { stayMs: 200, minSteps: 32, maxAgeMs: 60_000, maxBytes: 64 << 20 };
export const NO_CACHE: RunCacheLimits = { ...DEFAULT_LIMITS, stayMs: 0, maxBytes: 0 };

/**
 * A worker keeps as many runs as its concurrency, because the variables of a handler cannot be measured, and its heap must
 * hold that many anyway. It keeps at least this many, so that a few loops on a worker of concurrency 1 need no replays.
 */
const MIN_RUNS = 16;
/** It caches this many while most of the process's memory is free. */
const MAX_RUNS = 1_000;

/** Estimates of the heap that a run retains besides its stored values. */
const RUN_BYTES = 32 << 10;
const STEP_BYTES = 1 << 10;

const limitsByStore = new WeakMap<Store, RunCacheLimits>();

/** Sets the limits of a client's later workers. It is for the test kit and the simulator. */
export function limitRunCache(store: Store, limits: RunCacheLimits): void {
  limitsByStore.set(store, limits);
}

export interface CacheableRun {
  readonly id: string;
  /** When its handler was called, on the monotonic clock. */
  readonly replayedAt: number;
  readonly storedSteps: number;
  readonly storedBytes: number;
  /** Ends a run that the cache has removed, or suspends a waiting one. */
  onEvicted(): void;
}

interface Entry<Run> {
  readonly run: Run;
  readonly bytes: number;
  readonly timer: Scheduled;
  /** Whether its suspension is stored, and its claim has ended. */
  isReleased: boolean;
}

export class RunCache<Run extends CacheableRun> {
  readonly #store: Store;
  readonly #pool: { readonly concurrency: number };
  readonly #limits: RunCacheLimits;
  /** By task ID, in the order of their suspensions. */
  readonly #entries = new Map<string, Entry<Run>>();
  readonly #waiting = new Set<Run>();
  /** The waiting runs that are suspended for another handler, until their claims have ended. */
  readonly #leaving = new Map<Run, () => void>();
  #bytes = 0;
  #isClosed = false;

  constructor(store: Store, pool: { readonly concurrency: number }) {
    this.#store = store;
    this.#pool = pool;
    this.#limits = limitsByStore.get(store) ?? DEFAULT_LIMITS;
  }

  /** Returns for how long the run may keep its claim in a wait that begins now. */
  stayMsOf(run: Run): number {
    const { stayMs } = this.#limits;
    return this.#leftMs(run) > stayMs ? stayMs : 0;
  }

  /** Returns false if the worker has too many waiting runs. */
  addWaiting(run: Run): boolean {
    if (this.#waiting.size >= this.#floor || !this.#makeSpace(0)) return false;
    this.#waiting.add(run);
    return true;
  }

  deleteWaiting(run: Run): void {
    this.#waiting.delete(run);
  }

  suspendWaiting(): void {
    for (const run of this.#waiting) run.onEvicted();
  }

  /**
   * If memory is short, suspends the oldest waiting runs, so that no more handlers are in memory than the concurrency.
   * Returns a promise only if a handler must wait for that.
   * @param active the runs that have a slot, including the one that is about to start
   */
  suspendExcess(active: number): Promise<void> | undefined {
    const excess = Math.min(this.#waiting.size, active + this.#waiting.size - this.#pool.concurrency);
    const { clock } = this.#store;
    if (excess <= 0 || clock.hasSpareMemory?.() !== false) return undefined;
    const released = [...this.#waiting].slice(0, excess).map((run) => this.#suspend(run));
    // The callers of those handlers still refer to them until their own continuations have run.
    return Promise.all(released).then(() => new Promise((resolve) => clock.soon(resolve)));
  }

  async #suspend(run: Run): Promise<void> {
    run.onEvicted();
    if (!this.#waiting.has(run)) await new Promise<void>((resolve) => this.#leaving.set(run, resolve));
  }

  /** Evicts the cached runs that have waited longest, until another run fits. */
  #makeSpace(bytes: number): boolean {
    let maxCached = this.#floor - this.#waiting.size;
    if (this.#entries.size >= maxCached && this.#store.clock.hasSpareMemory?.() === true)
      maxCached = Math.max(maxCached, MAX_RUNS);
    if (maxCached <= 0) return false;
    for (const id of this.#entries.keys()) {
      if (this.#entries.size < maxCached && this.#bytes + bytes <= this.#limits.maxBytes) break;
      this.evict(id);
    }
    return true;
  }

  /** Called when a run is being suspended. Returns whether it is cached. */
  add(run: Run, { dueMs, waits }: Suspension): boolean {
    const { clock } = this.#store;
    const { minSteps, maxBytes } = this.#limits;
    const leftMs = this.#leftMs(run);
    if (this.#isClosed || run.storedSteps < minSteps || leftMs <= 0) return false;
    if (!waits.some(needsMailbox) && dueMs - clock.wallClock() >= leftMs) return false;
    // The run has each value as it is stored and as it is parsed, and its handler may keep the decoded one.
    const bytes = RUN_BYTES + STEP_BYTES * run.storedSteps + 3 * run.storedBytes;
    if (bytes > maxBytes) return false;
    this.evict(run.id);
    if (!this.#makeSpace(bytes)) return false;
    const timer = clock.after(leftMs, () => this.evict(run.id));
    this.#entries.set(run.id, { run, bytes, timer, isReleased: false });
    this.#bytes += bytes;
    return true;
  }

  /** Reports that the worker has done with the claim under which the run was suspended. */
  onReleased(run: Run): void {
    this.#leaving.get(run)?.();
    this.#leaving.delete(run);
    const entry = this.#entries.get(run.id);
    if (entry?.run === run) entry.isReleased = true;
  }

  /** Removes and returns the run of a task that the worker has claimed. The caller must continue or end it. */
  take(id: string): Run | undefined {
    const entry = this.#entries.get(id);
    if (entry === undefined) return undefined;
    // A timer can be late.
    const isUsable = entry.isReleased && this.#leftMs(entry.run) > 0;
    this.delete(entry.run);
    if (isUsable) return entry.run;
    entry.run.onEvicted();
    return undefined;
  }

  /** Removes a run without ending it. */
  delete(run: Run): void {
    const entry = this.#entries.get(run.id);
    if (entry?.run !== run) return;
    entry.timer.cancel();
    this.#entries.delete(run.id);
    this.#bytes -= entry.bytes;
  }

  evict(id: string): void {
    const run = this.#entries.get(id)?.run;
    if (run === undefined) return;
    this.delete(run);
    run.onEvicted();
  }

  /** Evicts all runs, and takes no more. */
  close(): void {
    this.#isClosed = true;
    this.suspendWaiting();
    for (const id of this.#entries.keys()) this.evict(id);
  }

  get #floor(): number {
    return Math.max(MIN_RUNS, this.#pool.concurrency);
  }

  #leftMs({ replayedAt }: Run): number {
    return replayedAt + this.#limits.maxAgeMs - this.#store.clock.now();
  }
}
