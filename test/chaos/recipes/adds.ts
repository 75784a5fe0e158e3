/**
 * The book of all adds. Each has a number, and adds a digit of its own to one of a row of counters, so that the sums
 * tell of each add how often it was made.
 *
 *     add 513, 256 adds a counter  ─▶  counter 2, digit 1: adds 4^1
 *     sum of counter 2 = …0000121 (base 4)  ─▶  add 513 was made twice
 */
import type { CounterKind, IncrementOutcome } from "./messages.ts";

const BASE = 4n;
const ADDS_PER_COUNTER = 256;

/** Where the add with a number goes. */
export interface AddTarget {
  readonly counter: string;
  readonly delta: bigint;
}

export function targetOf(kind: CounterKind, number: number): AddTarget {
  const digit = BigInt(number % ADDS_PER_COUNTER);
  return { counter: `${kind}/${Math.trunc(number / ADDS_PER_COUNTER)}`, delta: BASE ** digit };
}

/** How often an add is in a sum. */
export function timesApplied(sum: bigint, { delta }: AddTarget): number {
  return Number((sum / delta) % BASE);
}

export class AddLedger {
  readonly kind: CounterKind;
  /** By number; one that nobody told of is unknown: its process may have died. */
  readonly #outcomes: IncrementOutcome[] = [];

  constructor(kind: CounterKind) {
    this.kind = kind;
  }

  /** Somebody is about to add. Returns the add's number. */
  begin(): number {
    return this.#outcomes.push("unknown") - 1;
  }

  end(number: number, outcome: IncrementOutcome): void {
    this.#outcomes[number] = outcome;
  }

  count(outcome: IncrementOutcome): number {
    return this.#outcomes.filter((each) => each === outcome).length;
  }

  /** All counters that were added to. */
  get counters(): readonly string[] {
    return [...new Set(this.#outcomes.map((_, number) => targetOf(this.kind, number).counter))];
  }

  /** What is wrong with the sums; how many of the unknown were made. */
  audit(sums: ReadonlyMap<string, bigint>): { readonly faults: readonly string[]; readonly unknownApplied: number } {
    const faults: string[] = [];
    const remainders = new Map(sums);
    let unknownApplied = 0;
    for (const [number, outcome] of this.#outcomes.entries()) {
      const target = targetOf(this.kind, number);
      const sum = sums.get(target.counter) ?? 0n;
      const times = timesApplied(sum, target);
      remainders.set(target.counter, (remainders.get(target.counter) ?? 0n) - BigInt(times) * target.delta);
      if (outcome === "unknown" && times === 1) unknownApplied += 1;
      const max = outcome === "not made" ? 0 : 1;
      const min = outcome === "made" ? 1 : 0;
      if (times < min || times > max) {
        faults.push(`add ${number} to ${target.counter} (reported outcome: ${outcome}) was applied ${times} times`);
      }
    }
    for (const [counter, remainder] of remainders)
      if (remainder !== 0n) faults.push(`${counter} has a remainder of ${remainder} that no add explains`);
    return { faults, unknownApplied };
  }
}
