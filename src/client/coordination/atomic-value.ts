/**
 * A shared value with compare-and-set updates that compare revisions.
 *
 *     value/<name>//value                the value
 *     value/<name>//writer/<lease>       see `exactly-once-key.ts`
 *
 * Guarantees: an update is applied exactly once, and only if the value has not been modified since it was read. This
 * includes a change from A to B and back to A (the ABA problem), because revisions never repeat.
 *
 * Failure modes: `OUTCOME_UNKNOWN`, as described in `exactly-once-key.ts`.
 */

import { checkOptions } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import type { CallOptions, ReadOptions } from "../connection/store.ts";
import { type Codec, decodeWith, encodeWith } from "../kv/codec.ts";
import { describeNamed, namePrefix } from "../kv/names.ts";
import type { SessionSource } from "../session/session.ts";
import { ExactlyOnceKey } from "./exactly-once-key.ts";

/** A value and its revision. The value is null if it is not set. */
export interface Versioned<T> {
  readonly value: T | null;
  /** The revision to pass to `compareAndSet`; 0 if the value is not set. */
  readonly revision: number;
}

/**
 * A shared value with compare-and-set updates. It compares revisions, so it also detects a value that was changed and
 * changed back (the ABA problem).
 * @typeParam In the type of values written
 * @typeParam Out the type of values read
 */
export class AtomicValue<In, Out = In> {
  readonly name: string;
  readonly #valueKey: ExactlyOnceKey;
  readonly #codec: Codec<In, Out>;

  /** @throws QuorateError `INVALID_ARGUMENT` if the name is invalid */
  constructor(source: SessionSource, name: string, codec: Codec<In, Out>) {
    is.codec(codec, "atomicValue", "codec");
    this.name = name;
    this.#codec = codec;
    this.#valueKey = new ExactlyOnceKey(
      source,
      namePrefix("value", name),
      "value",
      describeNamed("atomic value", name),
    );
  }

  async get(options?: ReadOptions): Promise<Versioned<Out>> {
    options = checkOptions("atomicValue.get", options, is.READ);
    const { value, revision } = await this.#valueKey.read(options);
    return { value: value === null ? null : decodeWith(this.#codec, value), revision };
  }

  /**
   * Sets the value if it is unchanged since `revision`. Pass 0 to require that it is not set.
   * @returns the new revision, or null if the value has changed
   */
  async compareAndSet(revision: number, value: In, options?: CallOptions): Promise<number | null> {
    revision = is.revision(revision, "atomicValue.compareAndSet", "revision");
    options = checkOptions("atomicValue.compareAndSet", options, is.CALL);
    return await this.#valueKey.compareAndSet(revision, encodeWith(this.#codec, value), options);
  }

  /**
   * Atomically replaces the value with the result of `next`, and returns the new value. `next` may be called more than
   * once.
   */
  async update(next: (value: Out | null) => In, options?: CallOptions): Promise<In> {
    is.callback(next, "atomicValue.update", "next");
    options = checkOptions("atomicValue.update", options, is.CALL);
    return await this.#valueKey.update((value) => {
      const result = next(value === null ? null : decodeWith(this.#codec, value));
      return { value: encodeWith(this.#codec, result), result };
    }, options);
  }

  /** Sets the value unconditionally. */
  async set(value: In, options?: CallOptions): Promise<void> {
    options = checkOptions("atomicValue.set", options, is.CALL);
    await this.update(() => value, options);
  }
}
