/**
 * The tasks of a method: those that it submits, its messages, and the entity's wake-up. An effect takes its input when the
 * method gives it, and becomes writes only after the method has returned.
 */
import type { Store } from "../../client/connection/store.ts";
import { identifier } from "../../client/kv/names.ts";
import { hex, ORDERED_ID_LENGTH, STAMP_LENGTH } from "../../client/kv/ordered-ids.ts";
import { badValue, checkOptions, MISPLACED, type Spec } from "../../shared/arguments/check.ts";
import { runAs } from "../../shared/arguments/method-guard.ts";
import { SUBMIT } from "../../work/tasks/store/options/options.ts";
import { StoredInput } from "../../work/tasks/store/task-codec.ts";
import { TaskType } from "../../work/tasks/tasks.ts";
import type { WakeInput } from "../background/task-types.ts";
import type { Wake } from "../core/alarms.ts";
import type { Behaviour, Recipient } from "../core/behaviour.ts";
import { MAX_VALUE_BYTES } from "../core/limits.ts";
import { digestOf } from "../store/keys.ts";
import type { EntityTypeState } from "../store/type-state.ts";
import type { EntityMessage, EntitySubmitOptions } from "../types.ts";
import type { Effect } from "./staged-effects.ts";

/** Holds the context of the object that `define()` returns. */
export const TYPE_CONTEXT: unique symbol = Symbol("entity type");

/** What effects need of the type that has them, or to which they go. */
export interface EffectParty extends Pick<Behaviour<Effect>, "encode"> {
  readonly name: string;
  readonly store: Store;
  readonly state: EntityTypeState;
  readonly methodNames: readonly string[];
  readonly wakes: TaskType<WakeInput, void>;
  readonly messages: TaskType<EntityMessage, void>;
}

const { signal: _signal, timeoutMs: _timeoutMs, debounce: _debounce, unique: _unique, ...TASK_OPTIONS } = SUBMIT;
const NOT_IN_A_COMMIT = "it needs a read, so keep that fact in the state, or give the task an id";
const OPTIONS: Spec<EntitySubmitOptions> = {
  ...TASK_OPTIONS,
  [MISPLACED]: { debounce: "use an alarm, which each setAlarm() moves", unique: NOT_IN_A_COMMIT },
};

function effectOf<In>(type: TaskType<In, unknown>, input: In, call: string): Pick<Effect, "type" | "input"> {
  return { type, input: new StoredInput(type.codec.storeTaskInput(input, call)) };
}

/** @throws QuorateError `INVALID_ARGUMENT` */
export function taskEffect(own: EffectParty, subject: string, type: unknown, input: unknown, options: unknown): Effect {
  const call = `${subject}: submit`;
  if (!(type instanceof TaskType) || type.childType.typeContext.store !== own.store)
    throw badValue(type, call, "type", "give a task type of the entity's own client");
  return { ...effectOf(type, input, call), options: checkOptions(call, options as EntitySubmitOptions, OPTIONS) };
}

/** @throws QuorateError `INVALID_ARGUMENT` */
export function recipientOf(
  own: EffectParty,
  subject: string,
  fromKey: string,
  type: unknown,
  toKey: unknown,
): Recipient<Effect> {
  const call = `${subject}: send`;
  const target = (Object(type) as { readonly [TYPE_CONTEXT]?: EffectParty })[TYPE_CONTEXT];
  if (target?.store !== own.store)
    throw badValue(type, call, "type", "give an entity type of the same client; for another store, use a transaction");
  const key = identifier(toKey as string, call, "key");
  const options = { key: digestOf(JSON.stringify([own.name, fromKey, key])) };
  const message = (method: string, args: readonly unknown[], stamp: number): Effect => {
    target.encode(args, call, `the arguments of ${method}()`, MAX_VALUE_BYTES);
    const input: EntityMessage = { from: { type: own.name, key: fromKey }, key, method, args };
    const suffix = own.store.random.uint64().toString(36);
    const messageId = hex(stamp, STAMP_LENGTH) + suffix.padStart(ORDERED_ID_LENGTH - STAMP_LENGTH, "0");
    return { ...effectOf(target.messages, input, call), options, messageId, runBy: target.name };
  };
  return {
    methodNames: target.methodNames,
    nextStamp: () => Number.parseInt(own.state.stamps.nextStamp(), 16),
    message: (...given) => runAs(null, () => message(...given)),
  };
}

export function wakeEffect(type: EffectParty, key: string, { at, isDistant }: Wake, subject: string): Effect {
  const options = { runAt: new Date(at), ...(isDistant && { id: `${digestOf(key)}.${at}` }) };
  return { ...effectOf(type.wakes, { key, at }, subject), options, runBy: type.name };
}
