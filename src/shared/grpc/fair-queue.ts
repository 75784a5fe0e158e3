/**
 * Schedules expensive work, such as building large responses, fairly among connections. Each connection has a queue of
 * work items, called a flow. Flows are served round-robin, one item at a time, and together get one time slice per
 * event-loop iteration. A client that requests a lot at once delays only itself: heartbeats, writes and other clients'
 * calls run in between.
 *
 *     flow of connection A    [ item | item | item ]─┐
 *     flow of connection B    [ item ]───────────────┴▶ round-robin for one slice ─▶ next iteration
 *     flow over its limit     [ item | item ]           waits until its client has read earlier responses
 *
 * Under light load an item runs immediately, and the only overhead is two clock reads.
 */
import type { Clock } from "../../environment.ts";
import { type Linked, LinkedQueue } from "./http2/linked-queue.ts";

/**
 * The time budget for all work items in one event-loop iteration. A running item is not interrupted, so it may overrun
 * the budget.
 */
const SLICE_MS = 8;
/** The budget is not reset until this much time has been spent, because a reset costs a callback. */
const MIN_RESET_MS = 1;

export class FairQueue {
  readonly #clock: Clock;
  /** Flows that have pending work and are below their limit of unread bytes. */
  readonly #flows = new LinkedQueue<Flow>();
  /** Time spent since the budget was last reset. It may include earlier iterations that did very little work. */
  #spentMs = 0;
  #isRunning = false;
  #isSliceScheduled = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Runs the work immediately if no other work is running or waiting and the slice has time left. Returns true if it
   * ran.
   */
  tryRunNow(run: () => void): boolean {
    if (this.#isRunning || this.#spentMs >= SLICE_MS || !this.#flows.isEmpty) return false;
    this.#run(run);
    return true;
  }

  /** Adds the flow to the round-robin queue, unless it is already queued. */
  enqueue(flow: Flow): void {
    if (flow.queue !== null) return;
    this.#flows.push(flow);
    this.#scheduleSlice();
  }

  #run(run: () => void): void {
    const startedAt = this.#clock.now();
    this.#isRunning = true;
    try {
      run();
    } finally {
      this.#isRunning = false;
      this.#spentMs += this.#clock.now() - startedAt;
      if (this.#spentMs >= MIN_RESET_MS) this.#scheduleSlice();
    }
  }

  #scheduleSlice(): void {
    if (this.#isSliceScheduled) return;
    this.#isSliceScheduled = true;
    this.#clock.soon(this.#runSlice);
  }

  readonly #runSlice = (): void => {
    this.#isSliceScheduled = false;
    this.#spentMs = 0;
    while (this.#spentMs < SLICE_MS) {
      const flow = this.#flows.shift();
      if (flow === null) return;
      const run = flow.take();
      if (run === null) continue;
      // Requeue the flow behind the others before its item runs, so that any work the item adds waits there too.
      if (flow.isReady) this.enqueue(flow);
      this.#run(run);
    }
    if (!this.#flows.isEmpty) this.#scheduleSlice();
  };
}

/** A unit of work that waits in a flow. */
export class WorkItem implements Linked<WorkItem> {
  queue: LinkedQueue<WorkItem> | null = null;
  previous: WorkItem | null = null;
  next: WorkItem | null = null;
  readonly run: () => void;

  constructor(run: () => void) {
    this.run = run;
  }

  /** Removes the item from its flow. Returns false if it was no longer queued. */
  dequeue(): boolean {
    if (this.queue === null) return false;
    this.queue.remove(this);
    return true;
  }
}

/** The pending work of one connection. */
export class Flow implements Linked<Flow> {
  queue: LinkedQueue<Flow> | null = null;
  previous: Flow | null = null;
  next: Flow | null = null;
  readonly #fairQueue: FairQueue;
  readonly #maxUnreadBytes: number;
  readonly #items = new LinkedQueue<WorkItem>();
  #unreadBytes = 0;

  /** @param maxUnreadBytes the flow pauses while the client has at least this many response bytes left to read */
  constructor(fairQueue: FairQueue, maxUnreadBytes: number) {
    this.#fairQueue = fairQueue;
    this.#maxUnreadBytes = maxUnreadBytes;
  }

  /** Bytes of the responses built through this flow that the client has not read yet. */
  get unreadBytes(): number {
    return this.#unreadBytes;
  }

  /** True if the flow has pending work and is below its limit of unread bytes. */
  get isReady(): boolean {
    return !this.#items.isEmpty && this.#unreadBytes < this.#maxUnreadBytes;
  }

  /** Runs the work immediately and returns null, or queues it and returns the queued item. */
  add(run: () => void): WorkItem | null {
    const hasCapacity = this.#unreadBytes < this.#maxUnreadBytes;
    if (hasCapacity && this.#items.isEmpty && this.#fairQueue.tryRunNow(run)) return null;
    const item = new WorkItem(run);
    this.#items.push(item);
    if (hasCapacity) this.#fairQueue.enqueue(this);
    return item;
  }

  /** Removes and returns the next work function, or returns null if the flow is not ready. */
  take(): (() => void) | null {
    return this.isReady ? (this.#items.shift()?.run ?? null) : null;
  }

  /** Records that a response of `bytes` bytes was built. */
  addUnreadBytes(bytes: number): void {
    this.#unreadBytes += bytes;
  }

  /** Records that a response was read or discarded, and resumes the flow if it is ready. */
  releaseUnreadBytes(bytes: number): void {
    this.#unreadBytes -= bytes;
    if (this.isReady) this.#fairQueue.enqueue(this);
  }
}
