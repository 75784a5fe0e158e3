import type { Clock } from "../../../environment.ts";
import { WatchPacer } from "../../../server/member/services/watch-pacer.ts";
import type { Coverage } from "../coverage.ts";

/** The production pacer, extended to increment a coverage counter for each response that it delays. */
export class ObservedPacer extends WatchPacer {
  readonly #marks: Coverage;

  constructor(clock: Clock, msPerWatcher: number | undefined, marks: Coverage) {
    super(clock, msPerWatcher);
    this.#marks = marks;
  }

  override tryDelay(fanOut: number, lastSentAt: number, now: number, flush: () => void): boolean {
    const isDelayed = super.tryDelay(fanOut, lastSentAt, now, flush);
    if (isDelayed) this.#marks.hit("watch response paced");
    return isDelayed;
  }
}
