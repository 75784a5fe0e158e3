import type { Clock } from "../../../environment.ts";
import { WatchPacer } from "../../../server/member/services/watch-pacer.ts";
import type { Coverage } from "../coverage.ts";

/** The production `WatchPacer`, extended to increment a coverage counter for each watch response that it delays. */
export class ObservedPacer extends WatchPacer {
  readonly #coverage: Coverage;

  constructor(clock: Clock, msPerWatcher: number | undefined, coverage: Coverage) {
    super(clock, msPerWatcher);
    this.#coverage = coverage;
  }

  override tryDelay(fanOut: number, lastSentAt: number, now: number, flush: () => void): boolean {
    const isDelayed = super.tryDelay(fanOut, lastSentAt, now, flush);
    if (isDelayed) this.#coverage.hit("watch response paced");
    return isDelayed;
  }
}
