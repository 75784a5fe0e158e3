/** A checked submission, and the checks that make one. */

import { parseStoredText, storedText } from "../../../client/codec/serialize.ts";
import type { CallOptions } from "../../../client/connection/store.ts";
import { parseInput } from "../../../client/kv/standard-schema.ts";
import { checkOptions } from "../../../shared/arguments/check.ts";
import type { Queue } from "../../queue/queue.ts";
import { rejectDebounceWithId } from "../../storage/debounce.ts";
import { checkKeyLengths } from "../../storage/key-lengths.ts";
import type { Job } from "../format/task/record.ts";
import { checkDebounce } from "../store/options/debounce-options.ts";
import { type AnyTaskOptions, SUBMIT, type SubmitOptions, withDelay } from "../store/options/options.ts";
import { checkUnique, rejectUnique } from "../store/options/unique-options.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import { checkItems } from "./collected-input.ts";
import { type Origin, STEPS } from "./origins.ts";

/** The handle of a type that takes submissions. */
export interface Target {
  readonly typeContext: TaskTypeContext;
  readonly queue: Queue<Job>;
  readonly typeOptions: AnyTaskOptions;
}

export interface Submission {
  /** In its stored form. */
  readonly input: unknown;
  /** Valid, and with the `delayMs` of any `runAt`. */
  readonly options: SubmitOptions;
  readonly origin: Origin;
}

/** Checks the options, and takes the input as it is now. `validate` and `checkKeys` follow, and may have to wait. */
export function submissionOf(target: Target, call: string, { input, options: given, origin }: Submission): Submission {
  const { codec, store } = target.typeContext;
  const options = withDelay(call, checkOptions(call, given, SUBMIT), store.clock.wallClock());
  const { debounce, unique } = options;
  if (origin.kind === "transaction" && !origin.staging.relay) rejectUnique(call, options, "in a transaction");
  if (debounce !== undefined) rejectUnique(call, options, "with debounce");
  rejectDebounceWithId(call, options);
  checkDebounce(call, options);
  checkUnique(call, unique);
  const stored = codec.storeTaskInput(input, call);
  if (debounce?.collect && STEPS[origin.kind].validates) checkItems(call, codec, stored, debounce.collect.maxItems);
  return { input: stored, options, origin };
}

/** Validates a stored input as the worker will receive it, after decoding. */
export async function validate({ typeContext, typeOptions }: Target, call: string, stored: unknown): Promise<void> {
  if (typeOptions.schema === undefined) return;
  // A schema may modify its argument.
  const received = stored === undefined ? stored : parseStoredText(storedText(stored));
  await parseInput(typeOptions.schema, typeContext.codec.revive(received, `${call}: input`), `${call}: input`);
}

/** See `checkKeyLengths`. The slot of an admitted task contains both its limit key and its ID. */
export function checkKeys(target: Target, options: SubmitOptions, call: CallOptions): Promise<void> | undefined {
  const { id, key, debounce, unique, labels = {} } = options;
  const entries = Object.entries(labels).map(([name, label]) => ({ "label's name": name, label, id }));
  const keys = [{ id }, { key }, { key, id }, { "debounce key": debounce?.key }, { "unique key": unique?.key }];
  return checkKeyLengths(target.typeContext.store, target.typeContext.layout.prefix, [...keys, ...entries], call);
}
