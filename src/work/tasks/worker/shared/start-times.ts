/**
 * Stores the start time of the attempts that run long enough for anyone to ask. Short attempts cost no write, and on a
 * busy worker the others share a batch with other writes.
 */
import type { Clock, Scheduled } from "../../../../environment.ts";
import type { Claim } from "../../../queue/store/claim.ts";

/** From this age on, an attempt's start time joins the worker's next batch. */
const EARLIEST_MS = 125;
/** At this age it gets a batch of its own. */
const LATEST_MS = 200;

interface Started {
  readonly delivery: { readonly claim: Pick<Claim, "beforeBatch"> };
  readonly slot: { readonly isLent: boolean } | undefined;
  storeStartTime(): void;
}

export class StartTimes {
  readonly #clock: Clock;
  /** In the order of their starts. */
  readonly #startedAt = new Map<Started, number>();
  readonly #postponed = new Set<Started>();
  #scheduled: { readonly timer: Scheduled; readonly beforeBatch: Set<() => void> } | null = null;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  add(task: Started): void {
    this.#startedAt.set(task, this.#clock.now());
    if (this.#scheduled === null) this.#schedule();
  }

  /** Call this when the handler has ended. */
  delete(task: Started): void {
    this.#startedAt.delete(task);
    this.#postponed.delete(task);
  }

  #schedule(): void {
    const previous = this.#scheduled;
    const [oldest] = this.#startedAt;
    const beforeBatch = oldest?.[0].delivery.claim.beforeBatch.add(this.#joinBatch);
    previous?.timer.cancel();
    if (previous?.beforeBatch !== beforeBatch) previous?.beforeBatch.delete(this.#joinBatch);
    this.#scheduled = null;
    if (oldest === undefined || beforeBatch === undefined) return;
    const timer = this.#clock.after(Math.max(0, Math.floor(oldest[1] + LATEST_MS - this.#clock.now())), () => {
      this.#storeDue();
      this.#schedule();
    });
    this.#scheduled = { timer, beforeBatch };
  }

  readonly #joinBatch = (): void => {
    // With a single attempt, the batch is probably one of its steps, whose size must not depend on timing.
    if (this.#startedAt.size > 1 && this.#storeDue()) this.#schedule();
  };

  /** Returns whether any was due. */
  #storeDue(): boolean {
    const now = this.#clock.now();
    let isAnyDue = false;
    for (const [task, startedAt] of this.#startedAt) {
      if (startedAt > now - EARLIEST_MS) break;
      isAnyDue = true;
      this.#startedAt.delete(task);
      // A run in a wait is about to be suspended, unless it is a loop of short waits.
      if (task.slot?.isLent === true && !this.#postponed.has(task)) {
        this.#postponed.add(task);
        this.#startedAt.set(task, now + LATEST_MS - EARLIEST_MS);
      } else task.storeStartTime();
    }
    return isAnyDue;
  }
}
