/** The writes that an attempt commits with its result. */
import { invalidArgument } from "../../../../shared/arguments/check.ts";
import type { ByteString, RequestOp } from "../../../../shared/wire/kv.ts";
import type { Store } from "../../../connection/store.ts";
import { byteStringOf, type Encoded } from "../../../kv/codec.ts";
import { putOp } from "../../../kv/requests.ts";

const MAX_EFFECTS = 48;

export type Effect = readonly [key: ByteString, value: ByteString];

/** Returns the effects whose keys are empty, or too long for a database server. */
export async function unstorable(store: Store, effects: readonly Effect[]): Promise<Effect[]> {
  const limit = store.databaseServer?.keyLimit;
  const refused: Effect[] = [];
  for (const effect of effects) {
    const [key] = effect;
    if (key === "" || (limit !== undefined && key.length > limit.bytes && !(await limit.accepts(key))))
      refused.push(effect);
  }
  return refused;
}

/** Explains a result of `unstorable`. */
export function describeKey(store: Store, [key]: Effect): string {
  const shown = JSON.stringify(key.length > 40 ? `${key.slice(0, 40)}…` : key);
  return `the key ${shown} of an effect has ${key.length} bytes: use 1 to ${store.databaseServer?.keyLimit.bytes} bytes`;
}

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
    if (this.#all.length >= MAX_EFFECTS) {
      throw invalidArgument(
        `a task has more than ${MAX_EFFECTS} effects: combine them, or write some earlier with context.guard`,
      );
    }
    const effect = [byteStringOf(key, "a key"), byteStringOf(value, "a value")] as const;
    if (this.#has(effect)) {
      throw invalidArgument(
        `a task has two effects on ${JSON.stringify(key)}: effects commit together, so pass only the final value`,
      );
    }
    this.#all = [...this.#all, effect];
    return effect;
  }

  /** Adds the effects of a stored step, except on keys that a changed handler has already given a value. */
  restore(effects: readonly Effect[]): void {
    this.#all = [...this.#all, ...effects.filter((effect) => !this.#has(effect))];
  }

  remove(effects: readonly Effect[]): void {
    this.#all = this.#all.filter((effect) => !effects.includes(effect));
  }

  #has([key]: Effect): boolean {
    return this.#all.some(([other]) => other === key);
  }
}
