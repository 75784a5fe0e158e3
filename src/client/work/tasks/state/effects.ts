/** The writes that an attempt commits with its result. */
import { invalidArgument } from "../../../../shared/arguments/check.ts";
import type { ByteString, RequestOp } from "../../../../shared/wire/kv.ts";
import { byteStringOf, type Encoded } from "../../../kv/codec.ts";
import { putOp } from "../../../kv/requests.ts";

const MAX_EFFECTS = 48;

/** An effect is replaceable if its caller is uncertain, and so may run again although the effect is kept. */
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
  add(key: string, value: Encoded, isReplaceable = false): Effect {
    const pair = [byteStringOf(key, "a key"), byteStringOf(value, "a value")] as const;
    const others = this.#all.filter(([other]) => other !== pair[0]);
    if (others.length >= MAX_EFFECTS) {
      throw invalidArgument(
        `a task has more than ${MAX_EFFECTS} effects: combine them, or write some earlier with context.guard`,
      );
    }
    if (this.isFinal(key)) {
      throw invalidArgument(
        `a task has two effects on ${JSON.stringify(key)}: effects commit together, so pass only the final value`,
      );
    }
    const effect: Effect = isReplaceable ? [...pair, true] : pair;
    this.#all = [...others, effect];
    return effect;
  }

  /** Whether the key has an effect that cannot be replaced. */
  isFinal(key: string): boolean {
    const encoded = byteStringOf(key, "a key");
    return this.#all.some(([other, , isReplaceable]) => other === encoded && isReplaceable !== true);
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
