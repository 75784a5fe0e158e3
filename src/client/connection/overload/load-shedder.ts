/**
 * Decides which calls of a FIFO queue are never sent. Under overload, such a queue would otherwise send only calls that
 * are about to time out, and complete none. Shedding keeps the order of the remaining calls.
 *
 * Nothing is shed until a call has waited too long to meet its deadline. From then until the queue is empty, calls with
 * no longer a timeout wait only briefly, which leaves time for the further requests of their operations.
 */
import type { TimeBudget } from "../../context/admission.ts";

/** Allows for variation in latency. */
const LATENCY_MARGIN = 1.25;
/** Calls with one timeout have used different parts of it before they are queued. */
const BUDGET_MARGIN = 1.1;
const BRIEF_WAIT_FRACTION = 1 / 8;
const MAX_BRIEF_WAIT_MS = 1_000;

/** Its budget is counted from `queuedAt`. */
export interface QueuedCall extends TimeBudget {
  readonly queuedAt: number;
}

/** The budget that a call has left after waiting until `now`. */
export function budgetAt({ queuedAt, budgetMs, spentMs = 0 }: QueuedCall, now: number): TimeBudget {
  return { budgetMs: budgetMs - (now - queuedAt), spentMs: spentMs + (now - queuedAt) };
}

export class LoadShedder {
  /** The longest timeout that was too short since the queue was last empty. */
  #missedMs = 0;

  /** Whether `oldest` should leave its capacity to newer calls, given that a response takes `latencyMs`. */
  sheds(oldest: QueuedCall, newest: QueuedCall, latencyMs: number, now: number): boolean {
    const { queuedAt, budgetMs, spentMs = 0 } = oldest;
    const waitedMs = now - queuedAt;
    const briefMs = Math.min(MAX_BRIEF_WAIT_MS, BRIEF_WAIT_FRACTION * (spentMs + budgetMs));
    if (waitedMs <= briefMs) return false;
    // The last calls of a burst displace nothing, so they are sent unless they would only be late.
    if (now - newest.queuedAt > briefMs) return waitedMs + latencyMs > budgetMs;
    const isLate = waitedMs + LATENCY_MARGIN * latencyMs > budgetMs;
    if (isLate) this.missed(oldest);
    // Shedding a later request of an operation would waste the earlier ones.
    return (isLate || spentMs <= briefMs) && spentMs + budgetMs <= BUDGET_MARGIN * this.#missedMs;
  }

  /** Records a call that timed out in the queue, or after waiting in it. */
  missed({ budgetMs, spentMs = 0 }: QueuedCall): void {
    if (budgetMs !== Infinity) this.#missedMs = Math.max(this.#missedMs, spentMs + budgetMs);
  }

  queueEmptied(): void {
    this.#missedMs = 0;
  }
}
