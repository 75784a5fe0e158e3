import { isError } from "../../errors.ts";
import type { SeededRandom } from "../../server/consensus/random.ts";
import type { VirtualProcess } from "./process.ts";
import type { Action, Timeline } from "./timeline.ts";

/** The minimum and maximum delay, in virtual milliseconds. Equal values give a fixed delay, which may be 0. */
export type DelayRange = readonly [min: number, max: number];

export type DiskOperation =
  "open" | "list" | "read" | "write" | "sync" | "truncate" | "close" | "rename" | "remove" | "lock";

/**
 * The durations of disk operations. `readMs` also applies to metadata operations, `writeMs` to truncation, and `syncMs`
 * to directory syncs.
 */
export interface DiskLatency {
  readonly readMs: DelayRange;
  readonly writeMs: DelayRange;
  readonly syncMs: DelayRange;
}

/** The disk's view of a system call in progress. */
export interface PendingCall {
  readonly operation: DiskOperation;
  readonly path: string;
  readonly process: VirtualProcess;
  /** Continues a call that was hung. */
  proceed(): void;
}

/** The part of the disk that a `DiskCall` depends on. */
export interface DiskDriver {
  readonly timeline: Timeline;
  readonly random: SeededRandom;
  /**
   * Counts the call's current step in `VirtualDisk.operations`. Returns true if it must hang until `proceed` is called.
   */
  submit(call: PendingCall): boolean;
  /** Returns the injected error that fails the step, or null if there is none. */
  faultOf(call: PendingCall): Error | null;
  /** Called once the step has started. An observer may crash the machine at this point. */
  onStarted(call: PendingCall): void;
}

/** One step of a disk call, such as the write or the sync of `writeAndSync`. */
export interface Step<T> {
  readonly operation: DiskOperation;
  readonly delay: DelayRange;
  /** Runs when the step starts. Used for the first part of a write. */
  readonly start?: () => void;
  /** Performs the step, or the rest of it if `start` is set. */
  readonly work: () => T;
  /** Set on the first of two steps that together form one system call, which continues while the process is paused. */
  readonly joinsNext?: true;
}

/**
 * A system call in flight. The seed decides whether it takes effect when it starts or when it completes. Other calls
 * can overtake it in between, and if its process is killed, it may or may not have taken effect.
 */
export class DiskCall<T> implements Action, PendingCall {
  readonly path: string;
  readonly process: VirtualProcess;
  readonly promise: Promise<T>;
  readonly #driver: DiskDriver;
  #step: Step<unknown>;
  /** The second step. Null if there is none, or once it has started. */
  #last: Step<T> | null;
  #resolve!: (value: T) => void;
  #reject!: (error: Error) => void;
  #isDone = false;
  #value: unknown;
  #error: Error | null = null;

  constructor(driver: DiskDriver, process: VirtualProcess, path: string, first: Step<unknown>, last: Step<T> | null) {
    this.#driver = driver;
    this.process = process;
    this.path = path;
    this.#step = first;
    this.#last = last;
    this.promise = new Promise((resolve, reject) => {
      this.#resolve = resolve;
      this.#reject = reject;
    });
  }

  get operation(): DiskOperation {
    return this.#step.operation;
  }

  /** Starts the current step. If the process is dead, does nothing, and the promise never settles. */
  begin(): void {
    if (!this.process.alive) return;
    if (!this.#driver.submit(this)) this.proceed();
  }

  proceed(): void {
    const driver = this.#driver;
    const step = this.#step;
    this.#isDone = false;
    this.#error = driver.faultOf(this);
    if (this.#error !== null) {
      this.#isDone = true;
    } else if (step.start !== undefined) {
      this.#attempt(step.start);
    } else if (driver.random.bernoulli(0.5)) {
      this.#work();
    }
    driver.onStarted(this);
    const [min, max] = step.delay;
    const delay = max > min ? driver.random.between(min, max) : min;
    driver.timeline.schedule(driver.timeline.now + delay, this);
  }

  /** Called by the timeline when the step's delay has elapsed. */
  fire(): void {
    if (!this.process.alive) return;
    if (!this.#isDone) this.#work();
    if (this.#step.joinsNext && this.#last !== null && this.#error === null) this.#advance();
    else if (this.process.isRunnable) this.#advance();
    else this.process.enter(() => this.#advance());
  }

  #advance(): void {
    const last = this.#last;
    if (this.#error !== null) {
      this.#reject(this.#error);
    } else if (last === null) {
      this.#resolve(this.#value as T);
    } else {
      this.#last = null;
      this.#step = last;
      this.begin();
    }
  }

  #work(): void {
    this.#isDone = true;
    this.#attempt(this.#step.work);
  }

  #attempt(work: () => unknown): void {
    try {
      this.#value = work();
    } catch (error) {
      this.#isDone = true;
      this.#error = isError(error) ? error : new Error(String(error));
    }
  }
}
