/** Runs one loop for each concurrent handler of a worker. A surplus loop ends before it takes its next task. */
import { withoutContext } from "../../../client/context/async-context.ts";
import { outsideTrace } from "../../../shared/tracing/context.ts";

/** Must call `retire` just before it takes work, and end if that returns true. */
type Loop = (retire: () => boolean) => Promise<void>;

export class HandlerLoops {
  readonly #loop: Loop;
  readonly #ended = Promise.withResolvers<void>();
  readonly #settled = Promise.withResolvers<void>();
  #wanted: number;
  #onResize: (() => void) | null = null;
  #active = 0;
  /** Includes the retired loops that are still committing outcomes. */
  #unsettled = 0;

  constructor(loop: Loop, count: number) {
    this.#loop = loop;
    this.#wanted = count;
    void withoutContext(() => outsideTrace(() => this.#startLoops()));
  }

  /** Resolves when all loops have ended, and rejects with the first error. */
  get ended(): Promise<void> {
    return this.#ended.promise;
  }

  /** Resolves when all loops have ended or failed. */
  get settled(): Promise<void> {
    return this.#settled.promise;
  }

  /** After a decrease, the caller must wake the idle loops. */
  resize(count: number): void {
    this.#wanted = count;
    this.#onResize?.();
  }

  /** All loops start here, so that none inherits the async context of a caller of `resize`. */
  async #startLoops(): Promise<void> {
    do {
      while (this.#active < this.#wanted) void this.#run();
      await new Promise<void>((resolve) => {
        this.#onResize = resolve;
      });
    } while (this.#unsettled > 0);
  }

  async #run(): Promise<void> {
    this.#active += 1;
    this.#unsettled += 1;
    try {
      await this.#loop(this.#retire);
    } catch (error) {
      this.#ended.reject(error);
    }
    if (--this.#unsettled > 0) return;
    this.#ended.resolve();
    this.#settled.resolve();
    this.#onResize?.();
  }

  readonly #retire = (): boolean => {
    if (this.#active <= this.#wanted) return false;
    this.#active -= 1;
    return true;
  };
}
