/**
 * What may go wrong between one `MemoryStore` and its server, to order. Every fault is one that a real store may show
 * within its contract (`store.ts`).
 */
import type { Clock } from "../../../environment.ts";
import { GrpcStatus, QuorateError } from "../../../errors.ts";

/**
 * Writes that are answered with `OUTCOME_UNKNOWN`:
 * - `lost`: it never takes effect;
 * - `applied`: it has taken effect;
 * - `{ lateMs }`: it takes effect that long after the caller was told.
 */
export type UnknownOutcome = "lost" | "applied" | { readonly lateMs: number };

export class MemoryFaults {
  /** Milliseconds that a message takes, one way; asked for each. */
  latencyMs: () => number = () => 0.5;
  readonly #clock: Clock;
  readonly #unknownOutcomes: UnknownOutcome[] = [];
  #refusedUntil = 0;
  #cutListeners: ((error: QuorateError) => void)[] = [];

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The outcomes of the next writes, one each. */
  nextWrites(...outcomes: readonly UnknownOutcome[]): void {
    this.#unknownOutcomes.push(...outcomes);
  }

  /** No member can be reached for so long: writes are refused, all else waits. */
  refuse(forMs: number): void {
    this.#refusedUntil = Math.max(this.#refusedUntil, this.#clock.now() + forMs);
  }

  /** Ends all watches with an error. */
  cutWatches(error: QuorateError = unavailable()): void {
    const listeners = this.#cutListeners;
    this.#cutListeners = [];
    for (const end of listeners) end(error);
  }

  // For the store

  /** Milliseconds until members can be reached. */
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
