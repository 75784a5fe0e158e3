/**
 * Limits a caller's retries to a fraction of its recent calls. It counts over time, because an overloaded service may
 * refuse calls so quickly that a limit on concurrent retries is never reached.
 */
import type { Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";

/** A call is retried only if the retries of the last 10 s stay within `minRetries` plus `ratio` times the calls. */
export interface RetryBudgetOptions {
  /** Retries per call. Default 0.2. */
  readonly ratio?: number;
  /** Additional retries per 10 s, so that a client with few calls can retry. Default 10. */
  readonly minRetries?: number;
}

export const RETRY_BUDGET: Spec<RetryBudgetOptions> = { ratio: is.number(0), minRetries: is.integer(0) };

const WINDOW_SECONDS = 10;

interface Counts {
  readonly second: number;
  calls: number;
  retries: number;
}

const claims = new WeakMap<object, () => boolean>();

/**
 * Takes a retry from the attempt's budget, if it has one, and returns whether the attempt may be retried. Repeated calls
 * give the first result, because the dispatcher must ask before it discards a response.
 */
export function claimRetry(attempt: object): boolean {
  return claims.get(attempt)?.() ?? true;
}

export class RetryBudget {
  readonly #options: RetryBudgetOptions;
  readonly #clock: { now(): number };
  #window: Counts[] = [];

  constructor(options: RetryBudgetOptions, clock: { now(): number }) {
    this.#options = options;
    this.#clock = clock;
  }

  record(attempt: { readonly number: number }): void {
    if (attempt.number === 1) this.#advance().calls++;
    let isGranted: boolean | undefined;
    claims.set(attempt, () => (isGranted ??= this.#take()));
  }

  #take(): boolean {
    const { ratio = 0.2, minRetries = 10 } = this.#options;
    const current = this.#advance();
    const sum = (name: "calls" | "retries"): number => this.#window.reduce((total, counts) => total + counts[name], 0);
    if (sum("retries") + 1 > minRetries + ratio * sum("calls")) return false;
    current.retries++;
    return true;
  }

  /** Drops the counts that have left the window, and returns those of the current second. */
  #advance(): Counts {
    const second = Math.floor(this.#clock.now() / 1_000);
    const last = this.#window.at(-1);
    if (last?.second === second) return last;
    const current = { second, calls: 0, retries: 0 };
    this.#window = [...this.#window.filter((counts) => counts.second > second - WINDOW_SECONDS), current];
    return current;
  }
}
