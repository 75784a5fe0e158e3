import type { Action, Timeline } from "./timeline.ts";

/**
 * One incarnation of a process on a simulated machine. Every event reaches its code through `enter`. A dead process
 * receives no more events, and a paused one (SIGSTOP, a long garbage collection) receives them later, in order.
 */
export class VirtualProcess implements Action {
  readonly #timeline: Timeline;
  #state: "running" | "paused" | "dead" = "running";
  /**
   * Events that arrived while the process was paused, followed by those that arrived while it was catching
   * up.
   */
  #waiting: (() => void)[] = [];
  /** True while a timeline event is scheduled to run the next entry of `#waiting`. */
  #resuming = false;
  #deathHandlers: (() => void)[] = [];

  constructor(timeline: Timeline) {
    this.#timeline = timeline;
  }

  get alive(): boolean {
    return this.#state !== "dead";
  }

  get paused(): boolean {
    return this.#state === "paused";
  }

  /** True if `enter` would run its callback immediately. */
  get isRunnable(): boolean {
    return this.#state === "running" && this.#waiting.length === 0;
  }

  /** Runs the callback now if the process is runnable, drops it if the process is dead, and otherwise queues it. */
  enter(run: () => void): void {
    if (this.isRunnable) run();
    else if (this.#state !== "dead") this.#waiting.push(run);
  }

  pause(): void {
    if (this.#state === "running") this.#state = "paused";
  }

  /** Resumes a paused process. Each queued callback runs in a separate timeline event. */
  resume(): void {
    if (this.#state !== "paused") return;
    this.#state = "running";
    this.#scheduleNext();
  }

  /** Terminates the process immediately, as `kill -9` does. */
  kill(): void {
    if (this.#state === "dead") return;
    this.#state = "dead";
    this.#waiting = [];
    const handlers = this.#deathHandlers;
    this.#deathHandlers = [];
    for (const handle of handlers) handle();
  }

  /** Registers a handler that is called once when the process dies, to release its resources as the kernel would. */
  onDeath(handle: () => void): void {
    this.#deathHandlers.push(handle);
  }

  /** Called by the timeline to run the next queued callback. */
  fire(): void {
    this.#resuming = false;
    if (this.#state !== "running") return;
    const run = this.#waiting.shift();
    this.#scheduleNext();
    run?.();
  }

  #scheduleNext(): void {
    if (this.#resuming || this.#waiting.length === 0) return;
    this.#resuming = true;
    this.#timeline.schedule(this.#timeline.now, this);
  }
}
