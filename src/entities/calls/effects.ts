/**
 * The tasks of a method: those that it submits, its messages, and the entity's wake-up. An effect takes its input when the
 * method gives it, and becomes writes only after the method has returned.
 */
import { OperationContext } from "../../client/context/operation-context.ts";
import { identifier } from "../../client/kv/names.ts";
import { hex, ORDERED_ID_LENGTH, STAMP_LENGTH } from "../../client/kv/ordered-ids.ts";
import type { Admit, StagedPart, StagedWrite, Staging } from "../../client/kv/staging.ts";
import { assert } from "../../errors.ts";
import { badValue, checkOptions, MISPLACED, type Spec } from "../../shared/arguments/check.ts";
import { runAs } from "../../shared/arguments/method-guard.ts";
import type { ByteString } from "../../shared/wire/kv.ts";
import { SUBMIT, type SubmitOptions } from "../../work/tasks/store/options/options.ts";
import { StoredInput } from "../../work/tasks/store/task-codec.ts";
import { TaskType } from "../../work/tasks/tasks.ts";
import type { Wake } from "../core/alarms.ts";
import type { Recipient } from "../core/behaviour.ts";
import { MAX_VALUE_BYTES } from "../core/limits.ts";
import { digestOf } from "../store/keys.ts";
import { STEP_TIMEOUT_MS } from "../store/type-state.ts";
import type { EntityTypeContext } from "../type-context.ts";
import type { EntityMessage, EntitySubmitOptions } from "../types.ts";

/** Holds the context of the object that `define()` returns. */
export const TYPE_CONTEXT: unique symbol = Symbol("entity type");

export interface Effect {
  readonly type: TaskType<unknown, unknown>;
  readonly input: StoredInput;
  readonly options: SubmitOptions;
  /** For a message. It replaces the ID from the client's clock, by which the tasks of one key are ordered. */
  readonly messageId?: ByteString;
  /** For a message or wake-up: the entity type whose `start()` runs it. */
  readonly runBy?: string;
}

export interface StagedEffect {
  readonly effect: Effect;
  readonly taskId: string;
  readonly write: StagedWrite;
  readonly destination: ByteString;
  readonly admit: Admit;
  readonly part: StagedPart | undefined;
}

const { signal: _signal, timeoutMs: _timeoutMs, debounce: _debounce, unique: _unique, ...TASK_OPTIONS } = SUBMIT;
const NOT_IN_A_COMMIT = "it needs a read, so keep that fact in the state, or give the task an id";
const OPTIONS: Spec<EntitySubmitOptions> = {
  ...TASK_OPTIONS,
  [MISPLACED]: { debounce: "use an alarm, which each setAlarm() moves", unique: NOT_IN_A_COMMIT },
};

function effectOf<In>(type: TaskType<In, unknown>, input: In, call: string): Pick<Effect, "type" | "input"> {
  return { type: type as TaskType<unknown, unknown>, input: new StoredInput(type.codec.storeTaskInput(input, call)) };
}

/** @throws QuorateError `INVALID_ARGUMENT` */
export function taskEffect(
  own: EntityTypeContext,
  subject: string,
  type: unknown,
  input: unknown,
  options: unknown,
): Effect {
  const call = `${subject}: submit`;
  if (!(type instanceof TaskType) || type.childType.typeContext.store !== own.store)
    throw badValue(type, call, "type", "give a task type of the entity's own client");
  return { ...effectOf(type, input, call), options: checkOptions(call, options as EntitySubmitOptions, OPTIONS) };
}

/** @throws QuorateError `INVALID_ARGUMENT` */
export function recipientOf(
  own: EntityTypeContext,
  subject: string,
  fromKey: string,
  type: unknown,
  toKey: unknown,
): Recipient<Effect> {
  const call = `${subject}: send`;
  const target = (Object(type) as { readonly [TYPE_CONTEXT]?: EntityTypeContext })[TYPE_CONTEXT];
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

export function wakeEffect(type: EntityTypeContext, key: string, { at, isDistant }: Wake, subject: string): Effect {
  const options = { runAt: new Date(at), ...(isDistant && { id: `${digestOf(key)}.${at}` }) };
  return { ...effectOf(type.wakes, { key, at }, subject), options, runBy: type.name };
}

/** Validates the task, and computes its writes. */
export async function stageEffect(effect: Effect): Promise<StagedEffect> {
  const { type, input, options, messageId } = effect;
  let staged: Omit<StagedEffect, "effect" | "taskId"> | undefined;
  const add: Staging["add"] = async (write, destination, _options, admit, part) => {
    // An outbox is applied after its transaction, so the sender's next message could overtake one that waits there.
    staged = { write: messageId === undefined ? write : { ...write, isImmediate: true }, destination, admit, part };
    return null;
  };
  const staging: Staging = { run: (call) => call(), add, ...(messageId !== undefined && { messageId }) };
  const { id } = await type.submitWith(input, options, { kind: "transaction", staging });
  assert(staged !== undefined, "a task was submitted without a write");
  return { effect, taskId: id, ...staged };
}

/**
 * Checks the limits of the task's type, as a submission does.
 * @param earlier the tasks that precede it in the same write
 * @throws QuorateError `QUEUE_FULL`
 */
export async function admitEffect(
  { store }: EntityTypeContext,
  { destination, admit, part }: StagedEffect,
  earlier: readonly StagedEffect[],
): Promise<void> {
  using ctx = new OperationContext(store.clock, { timeoutMs: STEP_TIMEOUT_MS });
  await admit(earlier.filter((each) => each.destination === destination).length, ctx, 1);
  await part?.admit(earlier.filter((each) => each.part?.prefix === part.prefix).length, ctx, 1);
}

export function bytesOfEffects(effects: readonly StagedEffect[]): number {
  let bytes = 0;
  for (const { write } of effects) for (const { key, value } of write.puts) bytes += key.length + value.length;
  return bytes;
}
