/** Refuses steps and messages whose keys are too long for a store with a key limit; see `../../key-lengths.ts`. */
import type { OperationContext } from "../../../context/operation-context.ts";
import { checkKeyLengths } from "../../key-lengths.ts";
import { idempotencyKey, type Step } from "../state/step-format.ts";
import type { TaskTypeContext } from "../store/type-context.ts";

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
