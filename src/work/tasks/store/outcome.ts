/** Reads the result of a done task. */

import type { CallOptions, Store } from "../../../client/connection/store.ts";
import { asTransfer } from "../../../client/context/admission.ts";
import { hasCode } from "../../../client/context/operation-context.ts";
import { rangeRequest } from "../../../client/kv/requests.ts";
import { type NotStored, resultNotStored, withUnreadable } from "../../../shared/arguments/result.ts";
import type { ByteString, KeyValue } from "../../../shared/wire/kv.ts";
import { type ReadRange, readChunks } from "../../storage/chunks.ts";
import { taskUnknown } from "../format/errors.ts";
import type { TaskKeys } from "../format/task/keys.ts";
import { chunkRangeOf, notStoredOf } from "../format/task/large-value.ts";
import { decodeValue, type FinishedRecord, type TaskRecord } from "../format/task/record.ts";

/** A result in its stored form, or why it was not stored. */
export type StoredResult = { readonly result: unknown } | NotStored;

/**
 * Returns a task's result from its record, or from its separate keys if it is large.
 * @throws QuorateError `TASK_UNKNOWN` if the result has expired
 */
export async function readResult(
  store: Store,
  keys: TaskKeys,
  id: string,
  record: Extract<FinishedRecord, { readonly state: "done" }>,
  options?: CallOptions,
): Promise<StoredResult> {
  if (record.apart !== true) return { result: record.result };
  const key = keys.result(id);
  return parseResult(key, await readSeparate(store, key, id, sightings.get(record), options));
}

/** The revisions at which a finished record was written and read. Keys that are newer belong to a later task with its ID. */
export interface Sighting {
  readonly writtenAt: number;
  readonly seenAt: number;
}

export const sightings: WeakMap<FinishedRecord, Sighting> = new WeakMap();

/** Call it with each record whose result or errors may be read or copied later. */
export function recordSighting(record: TaskRecord, { modRevision }: KeyValue, seenAt: number = modRevision): void {
  if (record.state === "failed" || record.state === "done") sightings.set(record, { writtenAt: modRevision, seenAt });
}

/**
 * Returns the text of a result that has its own key. If the task was deleted after the sighting, reads the store's history.
 * @throws QuorateError `TASK_UNKNOWN`
 */
export async function readSeparate(
  store: Store,
  key: ByteString,
  id: string,
  sighting: Sighting | undefined,
  options?: CallOptions,
): Promise<ByteString> {
  for (const revision of sighting === undefined ? [0] : [0, sighting.seenAt]) {
    const read: ReadRange = async (request) => (await store.range({ ...request, revision }, asTransfer(options))).kvs;
    try {
      const [kv] = await read(rangeRequest(key));
      if (kv === undefined || kv.createRevision > (sighting?.seenAt ?? kv.createRevision)) continue;
      return await joinValue(read, key, kv.value);
    } catch (error) {
      if (!hasCode(error, "MALFORMED", "COMPACTED", "FUTURE_REVISION")) throw error;
    }
  }
  throw taskUnknown(id);
}

export function parseResult(key: ByteString, text: ByteString): StoredResult {
  return notStoredOf(text) ?? { result: decodeValue(key, text) };
}

/**
 * Adds the decoded result to `fields`. If the result was not stored, reading it throws, and `resultError` says why.
 */
export async function withResult<Fields extends object>(
  fields: Fields,
  id: string,
  stored: StoredResult,
  decode: (result: unknown) => unknown,
): Promise<Fields & { readonly result: unknown; readonly resultError?: string }> {
  if ("result" in stored) return { ...fields, result: await decode(stored.result) };
  const error = resultNotStored(`the result of task ${id}`, stored);
  return withUnreadable({ ...fields, result: null, resultError: error.message }, "result", error);
}

/**
 * Returns the value for which `head` stands (`../format/task/large-value.ts`).
 * @throws QuorateError `MALFORMED` if a chunk is missing
 */
export async function joinValue(read: ReadRange, key: ByteString, head: ByteString): Promise<ByteString> {
  const range = chunkRangeOf(key, head);
  return range === null ? head : await readChunks(read, range.prefix, range.count);
}
