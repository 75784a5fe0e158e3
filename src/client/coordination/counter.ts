/**
 * Distributed counters. Each addition is applied exactly once, even if its response is lost.
 *
 *     counter/<name>//value              the value, a decimal integer of any size
 *     counter/<name>//writer/<lease>     see `exactly-once-key.ts`
 *
 * That is the single layout, in which an update is retried if another one commits first. Repeated conflicts convert the
 * counter to the per-writer layout (`counter-layout.ts`), in which additions do not conflict.
 *
 * Guarantees: `add` returns the value immediately after its own addition. Updates from all clients are linearizable.
 *
 * Failure modes: `OUTCOME_UNKNOWN`, as described in `exactly-once-key.ts`. `MISMATCH` if the stored value is not an
 * integer.
 */

import { badValue, checkOptions, type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import type { ByteString } from "../../shared/wire/kv.ts";
import type { CallOptions, ReadOptions } from "../connection/store.ts";
import type { OperationContext } from "../context/operation-context.ts";
import { describeNamed, namePrefix } from "../kv/names.ts";
import { clusterContext } from "../session/cluster-context.ts";
import type { SessionSource } from "../session/session.ts";
import { SharedState } from "../session/shared-state.ts";
import { type CounterOptions, defaultChoice, type LayoutChoice } from "./counter-options.ts";
import { CounterWriter } from "./counter-writer.ts";
import { mismatch } from "./errors.ts";

export const COUNTER: Spec<CounterOptions> = { layout: is.oneOf("single", "per-writer") };

const writers = new SharedState<CounterWriter>();

/**
 * A distributed counter. Each addition is applied exactly once, even if its response is lost. A client's concurrent
 * updates share a request.
 *
 * Calls fail with `MISMATCH` if the counter's key does not contain a number.
 */
export class Counter {
  readonly name: string;
  readonly #source: SessionSource;
  readonly #description: string;
  readonly #layout: LayoutChoice;
  readonly #writer: CounterWriter;

  /** @throws QuorateError `INVALID_ARGUMENT` if the name or an option is invalid */
  constructor(source: SessionSource, name: string, options?: CounterOptions) {
    this.#layout = checkOptions("counter", options, COUNTER).layout ?? defaultChoice(options);
    const description = describeNamed("counter", name);
    const prefix = namePrefix("counter", name);
    this.name = name;
    this.#source = source;
    this.#description = description;
    this.#writer = writers.get(source, prefix, () => new CounterWriter(source, prefix, description));
  }

  /** Returns the current value, initially 0. */
  async get(options?: ReadOptions): Promise<bigint> {
    return await this.#writer.get(checkOptions("counter.get", options, is.READ));
  }

  /** Adds an integer, which may be negative, and returns the value just after this addition. */
  async add(delta: bigint | number = 1n, options?: CallOptions): Promise<bigint> {
    using ctx = this.#context("counter.add", options);
    const add = toBigInt(delta, this.#description);
    return (await this.#writer.update({ add }, ctx, this.#layout)) + add;
  }

  /** Sets the counter and returns the previous value. */
  async set(number: bigint | number, options?: CallOptions): Promise<bigint> {
    using ctx = this.#context("counter.set", options);
    return await this.#writer.update({ set: toBigInt(number, this.#description) }, ctx, this.#layout);
  }

  #context(call: string, options: CallOptions | undefined): OperationContext {
    return clusterContext(this.#source.store, { ...checkOptions(call, options, is.CALL), label: this.#description });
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
