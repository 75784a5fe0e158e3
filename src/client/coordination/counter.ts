/**
 * A distributed counter. Each addition is applied exactly once, even if its response is lost.
 *
 *     counter/<name>//value              the value, a decimal integer of any size
 *     counter/<name>//writer/<lease>     see `exactly-once-key.ts`
 *
 * Guarantees: `add` returns the value immediately after its own addition. Additions from all clients are linearizable.
 *
 * Not guaranteed: throughput under contention. Each addition is a transaction that must be retried if another one
 * commits first. For high rates, use `high-rate-counter.ts`, which batches the additions of one client, or
 * `sharded-counter.ts`.
 *
 * Failure modes: `OUTCOME_UNKNOWN`, as described in `exactly-once-key.ts`. `MISMATCH` if the stored value is not an
 * integer.
 */

import { badValue, checkOptions } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import type { ByteString } from "../../shared/wire/kv.ts";
import type { CallOptions, ReadOptions } from "../connection/store.ts";
import { describeNamed, namePrefix } from "../kv/names.ts";
import type { SessionSource } from "../session/session.ts";
import { mismatch } from "./errors.ts";
import { ExactlyOnceKey } from "./exactly-once-key.ts";

/**
 * A distributed counter. Each addition is applied exactly once, even if its response is lost.
 *
 * Calls fail with `MISMATCH` if the counter's key does not contain a number.
 */
export class Counter {
  readonly name: string;
  readonly #description: string;
  readonly #valueKey: ExactlyOnceKey;

  /** @throws QuorateError `INVALID_ARGUMENT` if the name is invalid */
  constructor(source: SessionSource, name: string) {
    this.name = name;
    this.#description = describeNamed("counter", name);
    this.#valueKey = new ExactlyOnceKey(source, namePrefix("counter", name), "value", this.#description);
  }

  /** Returns the current value, initially 0. */
  async get(options?: ReadOptions): Promise<bigint> {
    options = checkOptions("counter.get", options, is.READ);
    return parseCounterValue((await this.#valueKey.read(options)).value, this.#description);
  }

  /** Adds an integer, which may be negative, and returns the new value. */
  async add(delta: bigint | number = 1n, options?: CallOptions): Promise<bigint> {
    options = checkOptions("counter.add", options, is.CALL);
    const added = toBigInt(delta, this.#description);
    return await this.#update((value) => value + added, options);
  }

  /** Sets the counter and returns the previous value. */
  async set(number: bigint | number, options?: CallOptions): Promise<bigint> {
    options = checkOptions("counter.set", options, is.CALL);
    const newValue = toBigInt(number, this.#description);
    let previous = 0n;
    await this.#update((value) => {
      previous = value;
      return newValue;
    }, options);
    return previous;
  }

  #update(next: (value: bigint) => bigint, options: CallOptions | undefined): Promise<bigint> {
    return this.#valueKey.update((value) => {
      const result = next(parseCounterValue(value, this.#description));
      return { value: result.toString(), result };
    }, options);
  }
}

/**
 * Converts an amount to a bigint.
 * @throws QuorateError `INVALID_ARGUMENT` if it is neither a bigint nor a safe integer
 */
export function toBigInt(number: bigint | number, description: string): bigint {
  if (typeof number === "bigint") return number;
  if (Number.isSafeInteger(number)) return BigInt(number);
  throw badValue(number, description, "the amount", "give a whole number below 2^53, or a bigint");
}

/**
 * Parses a stored counter value. Returns 0 for null (no key).
 * @throws QuorateError `MISMATCH` if it is not an integer
 */
export function parseCounterValue(value: ByteString | null, description: string): bigint {
  if (value === null) return 0n;
  if (!/^-?[0-9]+$/.test(value)) throw mismatch(description, JSON.stringify(value), "a number");
  return BigInt(value);
}
