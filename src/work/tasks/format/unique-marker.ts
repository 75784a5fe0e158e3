/**
 * The marker of a unique key names the last task that took it. A submission writes it, and the task's ending or cancellation deletes it.
 * The task's own keys decide whether the key is held, so a marker that outlasts its task blocks nothing.
 */

import { decodeJson } from "../../../client/kv/codec.ts";
import { identifier } from "../../../client/kv/names.ts";
import { comparison, deleteOp, isAbsent, putOp } from "../../../client/kv/requests.ts";
import type { ByteString, Compare, KeyValue, RequestOp } from "../../../shared/wire/kv.ts";
import type { KeySpace } from "./stage.ts";
import { PATHS } from "./steps/step-format.ts";
import { cancels, decodeRecord, isRecordOf } from "./task/format.ts";
import type { TaskKeys } from "./task/keys.ts";
import { encodeJson, type TaskLocation, type UniqueKey } from "./task/record.ts";

export interface UniqueMarker extends Omit<UniqueKey, "name"> {
  readonly id: string;
  /** Tells the task from its `retry()`, and from a later task with the same ID. */
  readonly messageId: ByteString;
}

type Found = ReadonlyMap<ByteString, KeyValue>;

function encodeMarker(id: string, messageId: ByteString, { until, hasQueueTimeout }: UniqueKey): ByteString {
  return encodeJson({ id, messageId, until, hasQueueTimeout } satisfies UniqueMarker);
}

/** Returns null if the marker is absent or names no task. A damaged marker must not block its key for ever. */
export function decodeMarker(kv: KeyValue | undefined): UniqueMarker | null {
  if (kv === undefined) return null;
  try {
    const marker = decodeJson(kv.key, kv.value) as UniqueMarker;
    return identifier(marker.id, "unique marker", "id") === marker.id ? marker : null;
  } catch {
    return null;
  }
}

export function takeKeyOp(keys: TaskKeys, id: string, { messageId }: TaskLocation, unique: UniqueKey): RequestOp {
  return putOp(keys.uniqueMarker(unique.name), encodeMarker(id, messageId, unique));
}

/** Deletes a task's marker, unless a later task has taken its key, or one of the `conditions` fails. */
export function freeKeyOp(
  keys: TaskKeys,
  id: string,
  { messageId }: TaskLocation,
  unique: UniqueKey,
  ...conditions: readonly Compare[]
): RequestOp {
  const [key, value] = [keys.uniqueMarker(unique.name), encodeMarker(id, messageId, unique)];
  const compare = [comparison(key, { value }), ...conditions];
  return { type: "txn", request: { compare, success: [deleteOp(key)], failure: [] } };
}

/** A task with cleanup steps keeps its key until it ends, because they could undo the work of its successor. */
export function freeOnCancelOp(keys: TaskKeys, id: string, location: TaskLocation, unique: UniqueKey): RequestOp {
  return freeKeyOp(keys, id, location, unique, isAbsent(keys.steps(id) + PATHS.cleanups));
}

/** Requests the cancellation of a key's holder, in the transaction that replaces its marker. */
export function cancelHolderOp(keys: TaskKeys, { id, messageId }: UniqueMarker): RequestOp {
  return putOp(keys.cancellation(id), messageId);
}

/** Returns the keys that `holdsKey` needs, at most four. */
export function holderKeys({ keys, layout }: KeySpace, marker: UniqueMarker): readonly ByteString[] {
  const { id, messageId, until, hasQueueTimeout } = marker;
  if (until === "finished" && hasQueueTimeout === undefined) return [keys.record(id)];
  return [keys.record(id), layout.attempts(messageId), keys.cancellation(id), keys.queueTimeout(id)];
}

/**
 * @param found those of `holderKeys` that existed at one revision
 * @throws QuorateError `MALFORMED`
 */
export function holdsKey({ keys, layout }: KeySpace, marker: UniqueMarker, found: Found): boolean {
  const { id, messageId, until, hasQueueTimeout } = marker;
  const kv = found.get(keys.record(id));
  if (kv === undefined || !isRecordOf(kv.value, messageId)) return false;
  // Every first claim writes the attempt count. Its value does not matter, because a start can be counted late.
  const mayHaveStarted = found.has(layout.attempts(messageId));
  // Such a task will fail without running, but only when a worker reaches it.
  if (hasQueueTimeout === true && !mayHaveStarted && !found.has(keys.queueTimeout(id))) return false;
  if (until === "finished") return true;
  if (mayHaveStarted || cancels(found.get(keys.cancellation(id))?.value, messageId)) return false;
  // A legacy task whose first run snoozed is stored without the count, and also without this field.
  const record = decodeRecord(kv.key, kv.value);
  return record.state === "open" && record.unique !== undefined;
}
