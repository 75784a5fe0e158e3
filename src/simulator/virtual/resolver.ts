/** The name lookups of one simulated process, with the behaviour that `Network.connect` specifies. */
import type { VirtualProcess } from "./process.ts";
import type { Timeline } from "./timeline.ts";

export class Resolver {
  readonly #timeline: Timeline;
  readonly #process: VirtualProcess;
  /** The completion times of the lookups whose results have not been used. */
  readonly #readyAt = new Map<string, number>();

  constructor(timeline: Timeline, process: VirtualProcess) {
    this.#timeline = timeline;
    this.#process = process;
  }

  /** Waits at most `timeoutMs` for the lookup of `name`. A new lookup takes `lookupMs`. */
  async lookUp(name: string, lookupMs: number, timeoutMs: number): Promise<void> {
    const { now } = this.#timeline;
    const readyAt = Math.max(now, this.#readyAt.get(name) ?? now + lookupMs);
    this.#readyAt.set(name, readyAt);
    await new Promise<void>((resolve) => {
      this.#timeline.at(Math.min(readyAt, now + timeoutMs), () => this.#process.enter(resolve));
    });
    if (readyAt > now + timeoutMs) {
      const error = new Error(`EINPROGRESS: the lookup of ${name} has not finished within ${timeoutMs} ms`);
      throw Object.assign(error, { code: "EINPROGRESS" });
    }
    this.#readyAt.delete(name);
  }
}
