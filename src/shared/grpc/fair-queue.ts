/**
 * Work that may take long, as the making of large answers: connections take turns, with a piece of work each, and all of
 * them have but a slice of each turn of the event loop. Who asks for much at once waits for itself alone; heartbeats, writes
 * and the calls of others come in between.
 *
 *     flow of a connection    [ piece | piece | piece ]─┐
 *     flow of another one     [ piece ]─────────────────┴▶ one of each in turn, for some milliseconds ─▶ the next turn
 *     flow without room       [ piece | piece ]            waits until its client has read
 *
 * While little is asked, a piece is run where it comes up, and costs two looks at the clock.
 */
import type { Clock } from "../../environment.ts";
import { type Linked, LinkedQueue } from "./http2/linked-queue.ts";

/** What all pieces together may take of a turn of the event loop, if none takes longer by itself. */
const SLICE_MS = 8;
/** Less is not worth that a turn's end is waited for. */
const MIN_RESET_MS = 1;

export class FairQueue {
  readonly #clock: Clock;
  /** Flows that have work and room. */
  readonly #flows = new LinkedQueue<Flow>();
  /** In this turn, or in some before it that did hardly anything. */
  #spentMs = 0;
  #isRunning = false;
  #isSliceScheduled = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Runs a piece at once, if nobody waits and there is time. */
  tryRunNow(run: () => void): boolean {
    if (this.#isRunning || this.#spentMs >= SLICE_MS || !this.#flows.isEmpty) return false;
    this.#run(run);
    return true;
  }

  /** The flow's turn will come. */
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
      // Behind the others, before it runs: what it adds to its own flow waits there.
      if (flow.isReady) this.enqueue(flow);
      this.#run(run);
    }
    if (!this.#flows.isEmpty) this.#scheduleSlice();
  };
}

/** Work that waits for its turn. */
export class WorkItem implements Linked<WorkItem> {
  queue: LinkedQueue<WorkItem> | null = null;
  previous: WorkItem | null = null;
  next: WorkItem | null = null;
  readonly run: () => void;

  constructor(run: () => void) {
    this.run = run;
  }

  /** Nobody needs it any more. False: it has left already. */
  dequeue(): boolean {
    if (this.queue === null) return false;
    this.queue.remove(this);
    return true;
  }
}

/** The work of one connection. */
export class Flow implements Linked<Flow> {
  queue: LinkedQueue<Flow> | null = null;
  previous: Flow | null = null;
  next: Flow | null = null;
  readonly #fairQueue: FairQueue;
  readonly #maxUnreadBytes: number;
  readonly #items = new LinkedQueue<WorkItem>();
  #unreadBytes = 0;

  /** @param aheadBytes of answers that may wait for the client before no further ones are made */
  constructor(fairQueue: FairQueue, maxUnreadBytes: number) {
    this.#fairQueue = fairQueue;
    this.#maxUnreadBytes = maxUnreadBytes;
  }

  /** Of answers that were made in their turn, and which the client has not read. */
  get unreadBytes(): number {
    return this.#unreadBytes;
  }

  /** There is work, and room for what comes of it. */
  get isReady(): boolean {
    return !this.#items.isEmpty && this.#unreadBytes < this.#maxUnreadBytes;
  }

  /** Runs a piece now, or in its turn: then it is returned. */
  add(run: () => void): WorkItem | null {
    const hasCapacity = this.#unreadBytes < this.#maxUnreadBytes;
    if (hasCapacity && this.#items.isEmpty && this.#fairQueue.tryRunNow(run)) return null;
    const item = new WorkItem(run);
    this.#items.push(item);
    if (hasCapacity) this.#fairQueue.enqueue(this);
    return item;
  }

  /** The next piece; null: there is none now. */
  take(): (() => void) | null {
    return this.isReady ? (this.#items.shift()?.run ?? null) : null;
  }

  /** An answer of so many bytes was made. */
  addUnreadBytes(bytes: number): void {
    this.#unreadBytes += bytes;
  }

  /** It is read, or nobody wants it any more. */
  releaseUnreadBytes(bytes: number): void {
    this.#unreadBytes -= bytes;
    if (this.isReady) this.#fairQueue.enqueue(this);
  }
}
