/** Joins the inputs of submissions with `debounce.collect` into one array, which is an ordinary task's input. */

import { parseStoredText, storedText } from "../../../client/codec/serialize.ts";
import { hasCode } from "../../../client/context/operation-context.ts";
import { decodeJson } from "../../../client/kv/codec.ts";
import { invalidArgument } from "../../../shared/arguments/check.ts";
import { decodeStored } from "../../queue/store/envelope.ts";
import type { StoredTask } from "../format/stage.ts";
import { isJob, withInputTypes } from "../format/task/format.ts";
import { encodeJson, type Job } from "../format/task/record.ts";
import type { TaskCodec } from "../store/task-codec.ts";
import { ciphertextOf, isEncoded } from "../store/value-envelope.ts";

/** Each write of a task repeats its items, so this bounds its cost. */
const MAX_COLLECTED_BYTES = 32 << 10;
const CALL = "debounce.collect";

/** The items of one stored input. */
export interface Part {
  readonly items: readonly unknown[];
  readonly bytes: number;
}

/** @throws QuorateError `INVALID_ARGUMENT` unless the stored input is an array that fits in a task */
export function checkItems(call: string, codec: TaskCodec, stored: unknown, maxItems: number): void {
  const items = decode(codec, stored);
  if (Array.isArray(items) && items.length > 0 && items.length <= maxItems) return;
  const found = Array.isArray(items) ? `has ${items.length} items` : "is not an array";
  throw invalidArgument(`${call}: input ${found}: with ${CALL}, pass an array of 1 to ${maxItems} items, as in [item]`);
}

/** Returns null if this codec cannot read the input, or would not store its items as they are. Such items stay apart. */
export function partOf(codec: TaskCodec, stored: unknown): Part | null {
  try {
    const items = decode(codec, stored);
    if (!Array.isArray(items)) return null;
    const again = codec.storeTaskInput(items, CALL);
    if (ciphertextOf(stored) !== undefined && ciphertextOf(again) === undefined) return null;
    const plain = codec.decrypt(stored, CALL);
    // The output of an application's codec need not be the same twice.
    const isSame = isEncoded(plain) || storedText(plain) === storedText(codec.decrypt(again, CALL));
    return isSame ? { items, bytes: encodeJson(stored).length } : null;
  } catch {
    return null;
  }
}

/** Returns the job of a task that was read with its values, or null if that is in chunks or damaged. */
export function jobIn({ message }: StoredTask): Job | null {
  if (message === undefined) return null;
  try {
    const { envelope, payload } = decodeStored(message.key, message.value);
    const job = (envelope.c ?? 0) === 0 && withInputTypes(decodeJson(message.key, payload), payload);
    return isJob(job) ? job : null;
  } catch (error) {
    if (!hasCode(error, "MALFORMED")) throw error;
    return null;
  }
}

/** Returns as many of the first parts as fit in one task. */
export function fittingParts(parts: Iterable<Part | null>, maxItems: number): Part[] {
  const fitting: Part[] = [];
  let [items, bytes] = [0, 0];
  for (const part of parts) {
    if (part === null || (items += part.items.length) > maxItems || (bytes += part.bytes) > MAX_COLLECTED_BYTES) break;
    fitting.push(part);
  }
  return fitting;
}

/** Returns the stored input with all items, or undefined if the codec or `validate` refuses that. */
export async function joinParts(
  codec: TaskCodec,
  parts: readonly Part[],
  validate: (stored: unknown) => Promise<void>,
): Promise<unknown> {
  try {
    const stored = codec.storeTaskInput(
      parts.flatMap(({ items }) => items),
      CALL,
    );
    await validate(stored);
    return stored;
  } catch {
    return undefined;
  }
}

function decode(codec: TaskCodec, stored: unknown): unknown {
  return codec.revive(stored === undefined ? stored : parseStoredText(storedText(stored)), "the input");
}
