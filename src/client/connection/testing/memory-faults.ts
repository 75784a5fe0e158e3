/**
 * Injects faults between one `MemoryStore` and its server. The contract in `store.ts` allows each of these faults in a
 * real store.
 */
import type { Clock } from "../../../environment.ts";
import { GrpcStatus, QuorateError } from "../../../errors.ts";

/**
 * What happens to a write that fails with `OUTCOME_UNKNOWN`:
 * - `lost`: it is never applied;
 * - `applied`: it is applied as usual;
 * - `{ lateMs }`: it is applied `lateMs` later than usual, typically after the caller has seen the error.
 */
export type UnknownOutcome = "lost" | "applied" | { readonly lateMs: number };

export class MemoryFaults {
  /** Returns the one-way latency. Called for each message. */
  latencyMs: () => number = () => 0.5;
  readonly #clock: Clock;
  readonly #unknownOutcomes: UnknownOutcome[] = [];
  #refusedUntil = 0;
  #cutListeners: ((error: QuorateError) => void)[] = [];

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Makes the next `outcomes.length` writes fail with `OUTCOME_UNKNOWN`. Each entry, in order, decides what happens to
   * one of those writes.
   */
  nextWrites(...outcomes: readonly UnknownOutcome[]): void {
    this.#unknownOutcomes.push(...outcomes);
  }

  /** Makes the cluster unreachable for `forMs`. Writes fail with `UNAVAILABLE`, and reads and watches wait. */
  refuse(forMs: number): void {
    this.#refusedUntil = Math.max(this.#refusedUntil, this.#clock.now() + forMs);
  }

  /** Ends all watches with an error. */
  cutWatches(error: QuorateError = unavailable()): void {
    const listeners = this.#cutListeners;
    this.#cutListeners = [];
    for (const end of listeners) end(error);
  }

  // The members below are used by `MemoryStore`.

  /** The time until the cluster is reachable again, or 0 if it is reachable. */
  get refusedForMs(): number {
    return Math.max(0, this.#refusedUntil - this.#clock.now());
  }

  takeUnknown(): UnknownOutcome | null {
    return this.#unknownOutcomes.shift() ?? null;
  }

  onCut(end: (error: QuorateError) => void): () => void {
    this.#cutListeners.push(end);
    return () => {
      this.#cutListeners = this.#cutListeners.filter((other) => other !== end);
    };
  }
}

export function unavailable(): QuorateError {
  return new QuorateError("UNAVAILABLE", GrpcStatus.unavailable, "no member can be reached: injected by the test");
}

export function outcomeUnknown(reason: string): QuorateError {
  return new QuorateError(
    "OUTCOME_UNKNOWN",
    GrpcStatus.unavailable,
    `the write may or may not have taken effect (${reason}): check the current state before retrying`,
    { retryable: false },
  );
}
