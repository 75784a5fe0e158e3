/** Refuses steps, messages and effects whose keys are too long for a store with a key limit; see `../../../storage/key-lengths.ts`. */
import type { Store } from "../../../../client/connection/store.ts";
import type { OperationContext } from "../../../../client/context/operation-context.ts";
import { checkKeyLengths } from "../../../storage/key-lengths.ts";
import { idempotencyKey, type Step } from "../../format/steps/step-format.ts";
import type { Effect } from "../../format/task/effects.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";

/** A child writes its outcome under its parent's keys, and could never finish if that key did not fit. */
export function checkStepKeys({ store, layout }: TaskTypeContext, id: string, step: Step): Promise<void> | undefined {
  if (store.databaseServer === undefined) return undefined;
  const parts = step.kind === "call" ? { id, "child ID": idempotencyKey(step) } : { id, "step name": step.name };
  return checkKeyLengths(store, layout.prefix, [parts], {});
}

export function checkMessageKeys(
  { store, layout }: TaskTypeContext,
  id: string,
  message: { readonly name: string; readonly id: string },
  ctx: OperationContext,
): Promise<void> | undefined {
  const keys = [
    { id, "message name": message.name },
    { id, "message ID": message.id },
  ];
  return checkKeyLengths(store, layout.prefix, keys, ctx);
}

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
