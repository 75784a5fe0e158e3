/**
 * A dependant's copies of its dependencies' outcomes, which outlast the dependencies:
 *
 *     outcomes/<id>/<run>/<position>.done     "<source> <record>"; the first success, which never changes
 *     outcomes/<id>/<run>/<position>.other    a cancellation, with `join: "settled"`
 *     results/<source>, results/<source>/…    a result over 64 bytes, shared by the type's dependants
 *     results-used/<source>                   when a worker last needed that result, in Unix milliseconds
 *
 * `<run>` is the dependant's first message ID, so a later task with its ID ignores copies that are left over.
 * `<source>` is `<type>/<id>/<revision>` of the dependency's record.
 * A failure is not copied, because a retry outdates it. Readers ignore those that a legacy worker has stored in `.other`.
 */

import { textOfPart } from "../../../../client/kv/names.ts";
import { hex } from "../../../../client/kv/ordered-ids.ts";
import { isAbsent, putOp } from "../../../../client/kv/requests.ts";
import type { ByteString, KeyValue, RequestOp } from "../../../../shared/wire/kv.ts";
import { decodeRecord, encodeFinished } from "./format.ts";
import type { TaskKeys } from "./keys.ts";
import { encodeJson, type FinishedRecord, type TaskReference } from "./record.ts";

export interface Dependant {
  readonly id: string;
  /** `Job.run`, or else the message ID. */
  readonly run: string;
}

/** An outcome that no retry can change. */
export type FinalRecord = Exclude<FinishedRecord, { readonly state: "failed" }>;

export interface OutcomeCopy {
  readonly source: ByteString;
  readonly record: FinishedRecord;
}

const REVISION_DIGITS = 14;
/** A larger result is shared, so that the size of a copy does not depend on it. */
const MAX_UNSHARED_BYTES = 64;

export function sourceOf({ type, id }: TaskReference, revision: number): ByteString {
  return `${encodeURIComponent(type)}/${encodeURIComponent(id)}/${hex(revision, REVISION_DIGITS)}`;
}

export function sourceRevision(source: ByteString): number {
  return Number.parseInt(source.slice(-REVISION_DIGITS), 16);
}

export function sourceType(source: ByteString): string {
  return textOfPart(source.slice(0, source.indexOf("/")));
}

export function copiesOf(keys: TaskKeys, { id, run }: Dependant): ByteString {
  // A continuation appends a number to the run.
  return `${keys.outcomeCopies(id)}${run.split("-", 1)[0]}/`;
}

/** @param position of the dependency in `after` */
export function copyKey(copies: ByteString, position: number, kind: "done" | "other"): ByteString {
  return `${copies}${hex(position, 4)}.${kind}`;
}

/** Returns the text of a result that is in its record, if it is too large to be in each copy. */
export function textToShare(record: FinalRecord): ByteString | undefined {
  const text = record.state === "done" ? encodeJson(record.result) : "";
  return text.length > MAX_UNSHARED_BYTES ? text : undefined;
}

/** Returns the record that refers to its shared result, as one with a large result does. */
export function withoutResult(record: FinalRecord): FinalRecord {
  return record.state === "done" ? { ...record, result: null, apart: true } : record;
}

export function putCopyOp(copies: ByteString, position: number, source: ByteString, record: FinalRecord): RequestOp {
  if (record.state !== "done") return putOp(copyKey(copies, position, "other"), `${source} ${encodeFinished(record)}`);
  const { history: _, ...outcome } = record;
  return putOnceOp(copyKey(copies, position, "done"), `${source} ${encodeFinished(outcome)}`);
}

export function putOnceOp(key: ByteString, value: ByteString): RequestOp {
  return { type: "txn", request: { compare: [isAbsent(key)], success: [putOp(key, value)], failure: [] } };
}

export function sourceIn(value: ByteString): ByteString {
  return value.slice(0, value.indexOf(" "));
}

/** @throws QuorateError `MALFORMED` */
export function decodeCopy({ key, value }: Pick<KeyValue, "key" | "value">): OutcomeCopy {
  const source = sourceIn(value);
  return { source, record: decodeRecord(key, value.slice(source.length + 1)) as FinishedRecord };
}
