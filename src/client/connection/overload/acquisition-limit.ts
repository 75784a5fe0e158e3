/**
 * Keeps a large burst of acquisitions out of a lock backend's socket, where it would delay grants and renewals beyond
 * their TTL. This limit needs no evidence of overload, so it holds only acquisitions with time to spare. All other calls
 * are exempt, and overtake them.
 */
import type { Clock, Scheduled } from "../../../environment.ts";
import type { Purpose, TimeBudget } from "../../context/admission.ts";
import type { Sample } from "./latency-rise.ts";
import { DANGER_MS } from "./saturation-limit.ts";

const MIN_IN_FLIGHT = 512;
/** The limit is the work that the server has shown it can do in this time. */
const QUEUE_MS = 2_000;

export class AcquisitionLimit<Call extends TimeBudget> {
  /** The waiting calls that this limit does not hold, in the order in which they became exempt. */
  readonly exempt: Set<Call> = new Set();
  readonly #clock: Clock;
  readonly #timers = new Map<Call, Scheduled>();
  #limit = MIN_IN_FLIGHT;
  /** The time that a call keeps for its requests. It has a minimum, because the last response may have been much faster. */
  #reserveMs: number = DANGER_MS;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  admits(load: number): boolean {
    return load < this.#limit;
  }

  /** Records a call that begins to wait. Unless it is exempt, `onDue` is called when it has no more time to spare. */
  add(call: Call, purpose: Purpose, onDue: () => void): void {
    const spareMs = call.budgetMs - this.#reserveMs;
    if (purpose !== "acquire" || spareMs <= 0) this.exempt.add(call);
    else if (spareMs !== Infinity) this.#timers.set(call, this.#clock.after(spareMs, onDue));
  }

  /** Forgets a call that no longer waits. */
  delete(call: Call): void {
    this.exempt.delete(call);
    this.#timers.get(call)?.cancel();
    this.#timers.delete(call);
  }

  responded({ load, latencyMs }: Sample): void {
    this.#limit = Math.max(MIN_IN_FLIGHT, (load * QUEUE_MS) / latencyMs);
    this.#reserveMs = Math.max(DANGER_MS, 2 * latencyMs);
  }
}
