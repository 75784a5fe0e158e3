/**
 * A schedule's input. It is stored in the form that its tasks carry, so a scheduler needs neither the task type's codec nor
 * its schema.
 */

import { type OperationContext } from "../../context/operation-context.ts";
import { SharedState } from "../../session/shared-state.ts";
import { encodeJson, MAX_VALUE_BYTES } from "../tasks/state/record.ts";
import { reencryptInput } from "../tasks/store/reencryption.ts";
import { ciphertextOf, isEncoded, isUndecoded, leaveUndecoded, unescapeValue } from "../tasks/store/value-envelope.ts";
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

/** The read of each type's encryption mark that is in flight. Concurrent calls share it. */
const markReads = new SharedState<{ reading?: Promise<void> | undefined }>();

/** Separates a task type object, if there is one, from options that have only its name. */
export function splitTaskType(given: object): { readonly type?: AnyTaskType; readonly options: ScheduleOptions } {
  const type = (given as { readonly task?: AnyTaskType } | null)?.task;
  // Not `instanceof`, because `quorate worker` and its handlers can load different copies of the package.
  if (typeof type?.storeInput !== "function") return { options: given as ScheduleOptions };
  return { type, options: { ...given, task: type.name } as ScheduleOptions };
}

/**
 * Whether an input is a stored form that `list()` could not decode: that very object, or a copy for the same schedule.
 * @param readCurrent returns the schedule's stored input
 */
export async function isStoredForm(input: unknown, readCurrent: () => Promise<unknown>): Promise<boolean> {
  if (!isEncoded(input)) return false;
  return isUndecoded(input) || JSON.stringify(input) === JSON.stringify(await readCurrent());
}

/**
 * Checks an input with the given task type, and returns its stored form. A run without an input receives null.
 * @throws QuorateError `INVALID_ARGUMENT`
 */
export async function storeTypedInput(type: AnyTaskType, input: unknown): Promise<unknown> {
  const stored = await type.storeInput(input ?? null, CALL);
  return input === undefined && stored === null ? undefined : stored;
}

/**
 * Returns the stored form of an input for a type that was given by name, using the codec that this client has for it.
 * @throws QuorateError `INVALID_ARGUMENT`
 */
export function storeInput(type: AnyTaskType, input: unknown): unknown {
  const stored = type.codec.known().storeTaskInput(input ?? null, CALL, false);
  return input === undefined && stored === null ? undefined : stored;
}

/** @throws QuorateError `ENCRYPTION_KEY_MISSING` for a plain input of an encrypted type */
export async function checkEncryption(type: AnyTaskType, stored: unknown, ctx: OperationContext): Promise<void> {
  const { store, codec, settings } = type.childType.typeContext;
  const checking = type.childType.typeContext.checkSecrets();
  if (checking !== undefined) await ctx.race(checking);
  const marking = settings.markEncrypted(codec.cipher.encryption);
  if (marking !== undefined) await ctx.race(marking);
  if (ciphertextOf(stored) !== undefined || codec.cipher.encryption?.decryptOnly) return;
  const read = async (): Promise<void> => await settings.verifyPlaintext(ctx.callOptions());
  const shared = markReads.get(store, type.name, () => ({}));
  // Another call's read may have failed because of that call's signal.
  if (shared.reading !== undefined) return await ctx.race(shared.reading.catch(read));
  shared.reading = read().finally(() => (shared.reading = undefined));
  await ctx.race(shared.reading);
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
export function listedInput(typeOf: () => AnyTaskType, stored: unknown): { readonly input?: unknown } {
  if (stored === undefined) return {};
  if (!isEncoded(stored)) return { input: unescapeValue(stored) };
  try {
    return { input: typeOf().codec.known().revive(stored, "the input") };
  } catch {
    return { input: leaveUndecoded(stored) };
  }
}
