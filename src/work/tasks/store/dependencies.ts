/**
 * Task dependencies. A task depends on tasks that were submitted earlier, so only a reused ID can form a cycle
 * (`../submit/dependency-cycles.ts`).
 *
 *     submit ─▶ blocked: j/<id> holds the message, g/j/<id> the dependencies
 *                  │ all finished                                 │ one failed, was cancelled or expired (join "all")
 *                  ▼                                              ▼
 *     write e/<id>, and move the message                     the task fails
 *     to its next stage (`transitions.ts`)
 *
 * All workers of the task's type monitor a blocked task. The releasing transaction compares g/j/<id>, so only one of them
 * succeeds. The graph therefore makes progress as long as any worker of the type is alive. They also copy each success
 * and cancellation (`../format/task/outcome-copy.ts`), so that a dependency may expire before its dependant ends.
 */

import type { OnLostRead } from "../../../client/codec/type-note.ts";
import type { Store } from "../../../client/connection/store.ts";
import { hasCode, type OperationContext } from "../../../client/context/operation-context.ts";
import { readNamed } from "../../../client/kv/multi-read.ts";
import { getOp } from "../../../client/kv/requests.ts";
import type { ByteString, KeyValue, RequestOp } from "../../../shared/wire/kv.ts";
import { keysOf } from "../format/child-outcome.ts";
import { decodeRecord } from "../format/task/format.ts";
import type { TaskKeys } from "../format/task/keys.ts";
import {
  copiesOf,
  copyKey,
  type Dependant,
  decodeCopy,
  type OutcomeCopy,
  sourceRevision,
} from "../format/task/outcome-copy.ts";
import type { FinishedRecord, TaskRecord, TaskReference } from "../format/task/record.ts";
import { libraryText, type StoredText } from "../format/task/stored-text.ts";
import {
  parseResult,
  readResult,
  readSeparate,
  recordSighting,
  type StoredResult,
  sightings,
  withResult,
} from "./outcome.ts";
import { type TaskCipher } from "./task-cipher.ts";

/** The outcome of a finished task. */
export type TaskOutcome = TaskReference &
  /** If the result could not be stored, reading `result` throws `RESULT_NOT_STORED`, and `resultError` says why. */
  (
    | { readonly state: "done"; readonly result: unknown; readonly resultError?: string }
    | { readonly state: "failed"; readonly reason: string }
    | { readonly state: "cancelled" }
    /** The task is being retried, or it is gone: after a failure, or before a worker could copy its outcome. */
    | { readonly state: "unknown" }
  );

export type StoredOutcome = TaskReference &
  (
    | { readonly state: "done"; readonly stored: StoredResult }
    | { readonly state: "failed"; readonly reason: StoredText }
    | { readonly state: "cancelled" | "unknown" }
  );

interface OutcomeReader {
  readonly store: Store;
  readonly keys: TaskKeys;
  readonly codec: {
    readonly cipher: TaskCipher;
    read(stored: unknown, name: string, type: string, onLostRead?: OnLostRead): Promise<unknown>;
  };
}

const READ_BATCH_SIZE = 16;

/** Explains why a task fails because of this dependency. `record` is null if the dependency no longer exists. */
export function failureReason({ type, id }: TaskReference, record: FinishedRecord | null): StoredText {
  const description = `its dependency ${id} of type ${JSON.stringify(type)}`;
  if (record === null)
    return libraryText(
      `${description} no longer exists: it was removed or had expired before a worker of this task saw its outcome`,
    );
  return libraryText(
    record.state === "failed" ? `${description} failed: ${record.reason}` : `${description} was cancelled`,
  );
}

export async function readRecords(
  store: Store,
  tasks: readonly TaskReference[],
  ctx: OperationContext,
): Promise<(TaskRecord | undefined)[]> {
  const records: (TaskRecord | undefined)[] = [];
  for (let from = 0; from < tasks.length; from += READ_BATCH_SIZE) {
    const reads = tasks.slice(from, from + READ_BATCH_SIZE).map(recordRead);
    const { found, revision } = await readNamed(store, { found: reads }, ctx);
    records.push(...found.map(({ kvs: [kv] }) => kv && recordOf(kv, revision)));
  }
  return records;
}

function recordRead(task: TaskReference): RequestOp {
  return getOp(keysOf(task).record(task.id));
}

function recordOf(kv: KeyValue, revision: number): TaskRecord {
  const record = decodeRecord(kv.key, kv.value);
  recordSighting(record, kv, revision);
  return record;
}

/**
 * Reads the outcomes of the tasks in `after`, in order. Does not wait for a dependency that is being retried, because
 * that retry may need the worker that is running the caller.
 */
export async function storedOutcomesOf(
  reader: Pick<OutcomeReader, "store" | "keys">,
  dependant: Dependant,
  after: readonly TaskReference[],
  ctx: OperationContext,
): Promise<StoredOutcome[]> {
  const copies = copiesOf(reader.keys, dependant);
  const outcomes: StoredOutcome[] = [];
  for (let from = 0; from < after.length; from += READ_BATCH_SIZE) {
    const batch = after.slice(from, from + READ_BATCH_SIZE);
    const reads = {
      live: batch.map(recordRead),
      done: batch.map((_, at) => getOp(copyKey(copies, from + at, "done"))),
      other: batch.map((_, at) => getOp(copyKey(copies, from + at, "other"))),
    };
    const { live, done, other, revision } = await readNamed(reader.store, reads, ctx);
    const reading = batch.map((task, at) => {
      const kv = live[at]?.kvs[0];
      const copy = copyToRead(kv, done[at]?.kvs[0], other[at]?.kvs[0]);
      return storedOutcome(reader, task, copy?.record ?? (kv && recordOf(kv, revision)), copy?.source, ctx);
    });
    outcomes.push(...(await Promise.all(reading)));
  }
  return outcomes;
}

/** Returns the copy that takes the place of a dependency's live record, if any. */
function copyToRead(
  live: KeyValue | undefined,
  done: KeyValue | undefined,
  other: KeyValue | undefined,
): OutcomeCopy | undefined {
  if (done === undefined) {
    const copy = live === undefined && other !== undefined ? decodeCopy(other) : undefined;
    // A stored failure may have been retried since.
    return copy?.record.state === "cancelled" ? copy : undefined;
  }
  // A success is final, so a record that differs is a later task's.
  const copy = decodeCopy(done);
  if (live?.modRevision !== sourceRevision(copy.source)) return copy;
  // The original saves the read of a shared result, if it holds the result.
  const original = decodeRecord(live.key, live.value);
  return original.state === "done" && original.apart !== true ? undefined : copy;
}

/** @param source set if the record is a copy */
async function storedOutcome(
  { store, keys }: Pick<OutcomeReader, "store" | "keys">,
  { type, id }: TaskReference,
  record: TaskRecord | undefined,
  source: ByteString | undefined,
  ctx: OperationContext,
): Promise<StoredOutcome> {
  if (record?.state === "failed") return { type, id, state: "failed", reason: record.reason };
  if (record?.state !== "done") return { type, id, state: record?.state === "cancelled" ? "cancelled" : "unknown" };
  if (source !== undefined && record.apart === true) {
    const key = keys.resultCopies + source;
    try {
      const text = await readSeparate(store, key, id, undefined, ctx.callOptions());
      return { type, id, state: "done", stored: parseResult(key, text) };
    } catch (error) {
      if (!hasCode(error, "TASK_UNKNOWN")) throw error;
      sightings.set(record, { writtenAt: sourceRevision(source), seenAt: sourceRevision(source) });
    }
  }
  return {
    type,
    id,
    state: "done",
    stored: await readResult(store, keysOf({ type }), id, record, ctx.callOptions()),
  };
}

export async function outcomesOf(
  reader: OutcomeReader,
  dependant: Dependant,
  after: readonly TaskReference[],
  ctx: OperationContext,
  onLostRead?: OnLostRead,
): Promise<readonly TaskOutcome[]> {
  const stored = await storedOutcomesOf(reader, dependant, after, ctx);
  return await Promise.all(stored.map((outcome) => decodeOutcome(reader, outcome, onLostRead)));
}

export async function decodeOutcome(
  { codec }: OutcomeReader,
  outcome: StoredOutcome,
  onLostRead?: OnLostRead,
): Promise<TaskOutcome> {
  if (outcome.state === "failed") return { ...outcome, reason: codec.cipher.readText(outcome.reason) };
  if (outcome.state !== "done") return outcome;
  const { stored, ...task } = outcome;
  return await withResult(task, task.id, stored, (result) =>
    codec.read(result, `the result of task ${task.id}`, task.type, onLostRead),
  );
}
