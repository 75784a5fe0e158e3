/** The writes that an attempt commits with its result. */

import { byteStringOf, type Encoded } from "../../../../client/kv/codec.ts";
import { putOp } from "../../../../client/kv/requests.ts";
import { invalidArgument } from "../../../../shared/arguments/check.ts";
import type { ByteString, RequestOp } from "../../../../shared/wire/kv.ts";

const MAX_EFFECTS = 48;

/** Only an unmarked task has replaceable effects. Their caller was guessed, and so may add them again. */
export type Effect = readonly [key: ByteString, value: ByteString, isReplaceable?: true];

export class Effects {
  #all: readonly Effect[] = [];

  get all(): readonly Effect[] {
    return this.#all;
  }

  get operations(): readonly RequestOp[] {
    return this.#all.map(([key, value]) => putOp(key, value));
  }

  get bytes(): number {
    return this.#all.reduce((sum, [key, value]) => sum + key.length + value.length, 0);
  }

  /** @throws QuorateError `INVALID_ARGUMENT` */
  add(key: string, value: Encoded): Effect {
    const effect: Effect = [byteStringOf(key, "a key"), byteStringOf(value, "a value")];
    const others = this.#all.filter(([other]) => other !== effect[0]);
    if (others.length >= MAX_EFFECTS) {
      throw invalidArgument(
        `a task has more than ${MAX_EFFECTS} effects: combine them, or write some earlier with context.guard`,
      );
    }
    if (this.#all.some(([other, , isReplaceable]) => other === effect[0] && isReplaceable !== true)) {
      throw invalidArgument(
        `a task has two effects on ${JSON.stringify(key)}: effects commit together, so pass only the final value`,
      );
    }
    this.#all = [...others, effect];
    return effect;
  }

  /** Adds the effects of a stored step, except on keys that a changed handler has already given a value. */
  restore(effects: readonly Effect[]): void {
    this.#all = this.#all.filter(
      ([key, , isReplaceable]) => isReplaceable !== true || !effects.some(([other]) => other === key),
    );
    this.#all = [...this.#all, ...effects.filter((effect) => !this.#has(effect))];
  }

  remove(effects: readonly Effect[]): void {
    this.#all = this.#all.filter((effect) => !effects.includes(effect));
  }

  #has([key]: Effect): boolean {
    return this.#all.some(([other]) => other === key);
  }
}
