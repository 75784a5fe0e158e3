/**
 * A schedule's input. It is stored in the form that its tasks carry, so a scheduler needs neither the task type's codec nor
 * its schema.
 */

import { areEqual } from "../../client/codec/equal-values.ts";
import { hasCode, type OperationContext } from "../../client/context/operation-context.ts";
import type { ClassRegistry } from "../../shared/arguments/classes.ts";
import { encodeJson, MAX_VALUE_BYTES } from "../tasks/format/task/record.ts";
import { reencryptInput } from "../tasks/store/reencryption.ts";
import { plainValue } from "../tasks/store/task-codec.ts";
import { ciphertextOf, isEncoded, leaveUndecoded } from "../tasks/store/value-envelope.ts";
import type { TaskType } from "../tasks/task-type.ts";
import type { When } from "./calendar.ts";
import type { ScheduleOptions } from "./stored-schedule.ts";

/** The definition of a schedule that names its task type by the object, which types and checks the input. */
export type TypedScheduleOptions<In, Out = unknown, Parsed = In> = When &
  Omit<ScheduleOptions, "cron" | "task" | "input"> & {
    readonly task: TaskType<In, Out, Parsed>;
  } & (null extends In
    ? { readonly input?: NoInfer<In> }
    : undefined extends In
      ? { readonly input?: NoInfer<In> }
      : { readonly input: NoInfer<In> });

type AnyTaskType = TaskType<unknown, unknown>;

const CALL = "schedules.put";

/** Separates a task type object, if there is one, from options that have only its name. */
export function splitTaskType(given: object): { readonly type?: AnyTaskType; readonly options: ScheduleOptions } {
  const type = (given as { readonly task?: AnyTaskType } | null)?.task;
  // Not `instanceof`, because `quorate worker` and its handlers can load different copies of the package.
  if (typeof type?.storeInput !== "function") return { options: given as ScheduleOptions };
  return { type, options: { ...given, task: type.name } as ScheduleOptions };
}

/**
 * Takes an input as it is now. Returns a function that checks it with the type, and gives its stored form. A run without an
 * input receives null.
 * @param isTyped false for a type that was given by name, which has only the codec that this client knows for it
 */
export function takeInput(type: AnyTaskType, input: unknown, isTyped: boolean): () => Promise<unknown> {
  const codec = isTyped ? type.codec : type.codec.known();
  const taken = codec.takeInput(input ?? null, CALL);
  return async () => {
    const stored = isTyped ? await type.storeInput(taken, CALL) : codec.storeTaskInput(taken, CALL);
    return input === undefined && stored === null ? undefined : stored;
  };
}

/** @throws QuorateError `ENCRYPTION_KEY_MISSING` for a plain input of an encrypted type */
export async function checkEncryption(type: AnyTaskType, stored: unknown, ctx: OperationContext): Promise<void> {
  const { codec, settings, state } = type.childType.typeContext;
  const checking = type.childType.typeContext.checkSecrets();
  if (checking !== undefined) await ctx.race(checking);
  const marking = settings.markEncrypted(codec.cipher.encryption);
  if (marking !== undefined) await ctx.race(marking);
  if (ciphertextOf(stored) !== undefined || codec.cipher.encryption?.decryptOnly) return;
  const read = async (): Promise<void> => await settings.verifyPlaintext(ctx.callOptions());
  // Another call's read may have failed because of that call's signal.
  if (state.markRead !== undefined) return await ctx.race(state.markRead.catch(read));
  state.markRead = read().finally(() => (state.markRead = undefined));
  await ctx.race(state.markRead);
}

/**
 * Returns the input under this client's first key, or `stored` itself. Only `put` changes whether it is encrypted, because a
 * scheduler cannot tell whether encryption is being turned on or off.
 */
export async function reencryptedInput(type: AnyTaskType, stored: unknown): Promise<unknown> {
  if (ciphertextOf(stored) === undefined) return stored;
  const { codec, settings, checkSecrets } = type.childType.typeContext;
  const { writer } = codec.cipher;
  const input = writer === undefined ? stored : reencryptInput(codec, stored);
  if (writer === undefined || input === stored) return stored;
  await checkSecrets();
  return settings.secrets.isInDoubt(writer) || encodeJson(input).length > MAX_VALUE_BYTES ? stored : input;
}

/** Decodes an input if this client has its codec. `put` accepts the result in either case. */
export function listedInput(
  typeOf: () => AnyTaskType,
  stored: unknown,
  classes: ClassRegistry,
): { readonly input?: unknown } {
  if (stored === undefined) return {};
  if (!isEncoded(stored)) return { input: plainValue(stored, { classes, description: "the input", isLenient: true }) };
  try {
    return { input: typeOf().codec.known().lenient().revive(stored, "the input") };
  } catch {
    return { input: leaveUndecoded(stored) };
  }
}

/** Returns `current` if `next` is what a client without its classes has listed of it, so that putting it back keeps them. */
export function keepingClasses(type: AnyTaskType, current: unknown, next: unknown): unknown {
  const codec = type.codec.known();
  try {
    codec.revive(current, "the input");
    return next;
  } catch (error) {
    if (!hasCode(error, "CLASS_NOT_REGISTERED")) return next;
  }
  const [listed, given] = [current, next].map((stored) => listedInput(() => type, stored, codec.classes).input);
  return areEqual(listed, given) ? current : next;
}
