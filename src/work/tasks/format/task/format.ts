/**
 * Converts between the plain fields of `record.ts` and the stored forms of every release. No other file knows the stored
 * names, or these encodings, which are read but no longer written:
 *
 *     `hidden` in a record        its due time and limit key; the task has steps
 *     `hidden` in a history       its input
 *     `messageId` in `g/j/`       in place of `token`
 *     negative `attempts`         the job's input is a codec's output; 0 means the type's limit
 *     `!` before a checkpoint     it is a codec's output
 *     an empty cancellation       it applies to any message of the task
 */

import { isSerialized, noteOf, withTypes } from "../../../../client/codec/serialize.ts";
import { hasNote, splitNote } from "../../../../client/codec/type-note.ts";
import { hasCode } from "../../../../client/context/operation-context.ts";
import { decodeJson } from "../../../../client/kv/codec.ts";
import { malformed } from "../../../../client/kv/errors.ts";
import { comparison } from "../../../../client/kv/requests.ts";
import { byteStringOfText } from "../../../../shared/wire/byte-string.ts";
import type { ByteString, Compare, KeyValue } from "../../../../shared/wire/kv.ts";
import {
  decodeLenient,
  type Envelope,
  encodeStored,
  type Stored as StoredMessage,
} from "../../../queue/store/envelope.ts";
import type { MessageLocation } from "../../../queue/store/new-message.ts";
import { hiddenPartition, isHidden, visiblePartition } from "../../../storage/layout.ts";
import {
  type Blocked,
  decodeValue,
  encodeJson,
  type FinishedRecord,
  type History,
  type Job,
  type OpenRecord,
  type TaskLocation,
  type TaskRecord,
} from "./record.ts";
import { libraryText, type StoredText } from "./stored-text.ts";

/** The message header that holds the ID of a task with a limit key, because its payload may be in chunks. */
export const TASK_HEADER = "task";
/** The message header that marks a task whose admission wrote a slot as its reservation in the rate window. */
export const RATE_HEADER = "rate";

type Stored<Fields> = Omit<Fields, "partition" | "hasSteps" | "messageId"> & {
  readonly lane: number;
  readonly token: ByteString;
};

/** Returns the queue's partition for a task's message. Tasks with steps have their own. */
export function storedPartition({ partition, hasSteps }: TaskLocation): number {
  return hasSteps ? hiddenPartition(partition) : partition;
}

export function locationOf({ partition, ...others }: MessageLocation, key: string | undefined): TaskLocation {
  return { ...others, partition: visiblePartition(partition), hasSteps: isHidden(partition), key };
}

function decodeLocation<Fields>({ lane, token, ...others }: Stored<Fields>): Fields {
  return { ...others, partition: visiblePartition(lane), hasSteps: isHidden(lane), messageId: token } as Fields;
}

/** The message of a postponement takes the place of `reason`, where the SQL views show it. */
interface StoredReasons {
  readonly reason?: StoredText | undefined;
  readonly postponed?: {
    readonly code: string;
    readonly isCleanup: boolean;
    readonly isTentative?: true | undefined;
    readonly lastReason?: StoredText | undefined;
  };
}

type Reasons = Pick<OpenRecord, "reason" | "postponed">;

function encodeReasons({ reason, postponed }: Reasons): StoredReasons {
  if (postponed === undefined) return { reason };
  const { message, ...others } = postponed;
  return { reason: message, postponed: { ...others, lastReason: reason } };
}

function decodeReasons({ reason = libraryText(""), postponed }: StoredReasons): Reasons | undefined {
  if (!postponed) return undefined;
  const { lastReason, ...others } = postponed;
  return { reason: lastReason, postponed: { ...others, message: reason } };
}

/** `state` comes first; see `isOpenAt`. */
export function encodeOpen(record: Omit<OpenRecord, "state">): ByteString {
  const { priority, messageId: token, dueMs, waits, waitsForKey, errors, parent, key, unique, labels } = record;
  const { reason, postponed } = encodeReasons(record);
  const lane = storedPartition(record);
  return encodeJson({
    state: "open",
    lane,
    priority,
    token,
    dueMs,
    waits,
    waitsForKey,
    reason,
    postponed,
    errors,
    parent,
    key,
    unique,
    labels,
  });
}

/** Holds if the record at `key` exists and is open. Records start with their state, and "open" sorts after the others. */
export function isOpenAt(key: ByteString): Compare {
  return comparison(key, { value: '{"state":"o' }, ">");
}

/** Like `isOpenAt`, and also holds for a failed task, which a retry can reopen. */
export function mayRunAt(key: ByteString): Compare {
  return comparison(key, { value: '{"state":"f' }, ">");
}

/** @throws QuorateError `MALFORMED` */
export function decodeRecord(key: ByteString, value: ByteString): TaskRecord {
  const record = decodeJson(key, value) as Partial<TaskRecord> | null;
  switch (record?.state) {
    case "open": {
      const { hidden, ...stored } = record as Stored<OpenRecord> & { readonly hidden?: object };
      const open = Object.assign(decodeLocation<OpenRecord>(stored), decodeReasons(stored as StoredReasons));
      return hidden === undefined ? open : { ...open, ...hidden, hasSteps: true };
    }
    case "done":
      return (
        hasNote(value) ? { ...record, result: withTypes(record.result, splitNote(value)[1]) } : record
      ) as TaskRecord;
    case "failed":
    case "cancelled":
      return record as TaskRecord;
    default:
      throw malformed(`the task at ${key}`);
  }
}

/** The note of a result follows the record. */
export function encodeFinished(record: FinishedRecord): ByteString {
  return encodeJson(record) + (record.state === "done" ? noteOf(record.result) : "");
}

/** Returns the payload of a task's message. The note of its input follows the JSON. */
export function jobText(job: Job): string {
  const { id, input, ...others } = job;
  if (!isSerialized(input)) return JSON.stringify(job);
  const rest = JSON.stringify(others).slice(1);
  return `{"id":${JSON.stringify(id)},"input":${input.json}${rest === "}" ? "" : ","}${rest}${noteOf(input)}`;
}

export function encodeJob(job: Job): ByteString {
  return byteStringOfText(jobText(job));
}

/** Completes the job that was parsed from `text`. */
export function withInputTypes(job: unknown, text: string): unknown {
  return hasNote(text) && isJob(job) ? { ...job, input: withTypes(job.input, splitNote(text)[1]) } : job;
}

export function encodeBlocked(blocked: Blocked): ByteString {
  const { priority, messageId: token, dueMs, key, join, unique, run } = blocked;
  const after = blocked.after.map(({ type, id }) => ({ type, id }));
  return encodeJson({ lane: storedPartition(blocked), priority, token, dueMs, after, join, key, unique, run });
}

/** @throws QuorateError `MALFORMED` */
export function decodeBlocked(key: ByteString, value: ByteString): Blocked {
  const stored = decodeJson(key, value) as (Stored<Blocked> & { readonly messageId?: string }) | null;
  const token = stored?.token ?? stored?.messageId;
  if (stored === null || !Array.isArray(stored.after) || typeof token !== "string")
    throw malformed(`the task at ${key}`);
  return decodeLocation<Blocked>({ ...stored, token });
}

type StoredHistory = Omit<History, "chunks" | "isCancelled"> & {
  readonly chunks?: { readonly token: ByteString; readonly count: number } | undefined;
  /** Holds the input of a task that failed after its cancellation. It is the only stored sign of `isCancelled`. */
  readonly cancelled?: Pick<StoredHistory, "input" | "chunks">;
};

export function encodeHistory({ chunks, isCancelled, ...others }: History): ByteString {
  const stored = chunks && { token: chunks.messageId, count: chunks.count };
  if (isCancelled !== true) return encodeJson({ ...others, chunks: stored } satisfies StoredHistory);
  const { input, ...rest } = others;
  return encodeJson({ ...rest, cancelled: { input, chunks: stored } } satisfies StoredHistory);
}

export function decodeHistory(kv: KeyValue | undefined): History {
  const stored = kv && (decodeJson(kv.key, kv.value) as (StoredHistory & { readonly hidden?: StoredHistory }) | null);
  const { hidden, cancelled, ...visible } = stored ?? {};
  const { chunks, ...history }: StoredHistory = { ...visible, ...hidden, ...cancelled };
  return {
    ...history,
    ...(cancelled && { isCancelled: true }),
    attempts: attemptsOf(history),
    chunks: chunks && { messageId: chunks.token, count: chunks.count },
  };
}

/** Returns a finished task's history, or an unfinished task's key and labels. A damaged history is empty, so that its task is listed. */
export function knownHistory(record: TaskRecord, separate?: KeyValue): History {
  if (record.state === "open") return { key: record.key, labels: record.labels };
  try {
    return (record.state === "done" ? record.history : undefined) ?? decodeHistory(separate);
  } catch (error) {
    if (!hasCode(error, "MALFORMED")) throw error;
    return {};
  }
}

/** Returns a job's own attempt limit, or undefined if the type's limit applies. */
export function attemptsOf({ attempts = 0 }: Pick<Job, "attempts">): number | undefined {
  return Math.abs(attempts) || undefined;
}

/**
 * Returns the stored form of a checkpoint's value.
 * @throws QuorateError `MALFORMED`
 */
export function parseCheckpoint(key: ByteString, value: ByteString): unknown {
  return decodeValue(key, value.startsWith("!") ? value.slice(1) : value);
}

/** Whether the value of a cancellation request refers to this message. */
export function cancels(request: ByteString | undefined, messageId: ByteString): boolean {
  return request === messageId || request === "";
}

export function encodeSlot(location: TaskLocation): ByteString {
  return `${storedPartition(location)}/${location.priority}/${location.messageId}`;
}

/** Returns where the message of a slot's task is. A rate-limited start clears that. */
export function decodeSlot({ value }: KeyValue): MessageLocation | null {
  const [partition, priority, messageId] = value.split("/");
  return messageId === undefined ? null : { partition: Number(partition), priority: Number(priority), messageId };
}

/**
 * Whether nothing has happened to a queued task since its admission, which writes its slot and its message together.
 * A restore may do that too, but a slot that has been kept or used no longer locates its task.
 */
export function isOnlyAdmitted(slot: KeyValue, message: Pick<KeyValue, "createRevision">): boolean {
  return slot.modRevision === message.createRevision && decodeSlot(slot) !== null;
}

export function encodeStartTime(fence: bigint, at: number): ByteString {
  return `${fence} ${at}`;
}

/** Returns when the attempt of this claim started, in Unix milliseconds, if that was stored. */
export function decodeStartTime(kv: KeyValue | undefined, claim: KeyValue): number | undefined {
  return startTimeAmong(kv, new Set([claim.createRevision]));
}

/** Like `decodeStartTime`, for the fencing tokens of several claims. */
export function startTimeAmong(kv: KeyValue | undefined, fences: ReadonlySet<number>): number | undefined {
  const [fence = 0, at] = (kv?.value ?? "").split(" ").map(Number);
  return fences.has(fence) ? at : undefined;
}

/** What the envelope of a task's message says. */
export interface MessageFields {
  readonly partition: number;
  readonly priority: number;
  /** When the task entered the queue, in Unix milliseconds, unless a delay has ended since. */
  readonly readyAt: number;
  /** How long it was ready before a worker moved it to its key's backlog. Its admission backdates `readyAt` by this. */
  readonly waitedMs: number;
  /** Whether it has left the queue by a snooze or a suspension since its last admission. */
  readonly hasYielded: boolean;
  readonly isRated: boolean;
  /** The encoded limit key, if the task gets a ticket when it returns with its slot. Otherwise empty. */
  readonly returnKey: ByteString;
}

type TaskEnvelope = Envelope & {
  readonly r?: number | undefined;
  readonly w?: number | undefined;
  readonly s?: 1 | undefined;
};

export function fieldsOf({ l, p, at, r = at, w = 0, s, h, t = "" }: TaskEnvelope): MessageFields {
  return {
    partition: l,
    priority: p,
    readyAt: r,
    waitedMs: w,
    hasYielded: s === 1,
    isRated: h?.[RATE_HEADER] !== undefined,
    returnKey: t,
  };
}

export function isJob(value: unknown): value is Job {
  const id = (value as Partial<Job> | null)?.id;
  return typeof id === "string" && id !== "";
}

/** Returns the task ID that a message shows without its chunks, even if the rest is damaged. */
export function taskIdOf({ envelope, payload }: StoredMessage): string | undefined {
  try {
    return (
      envelope.h?.[TASK_HEADER] ?? (decodeJson("", /^\{"id":("(?:[^"\\]|\\.)+")/.exec(payload)?.[1] ?? "") as string)
    );
  } catch {
    return undefined;
  }
}

/** Whether a stored record is that of an unfinished task. */
export function isOpenValue(value: ByteString): boolean {
  return value.startsWith('{"state":"open"');
}

/** Whether a stored record is that of the unfinished task with this message. */
export function isRecordOf(value: ByteString, messageId: ByteString): boolean {
  return isOpenValue(value) && /"token":"([^"]*)"/.exec(value)?.[1] === messageId;
}

/** Returns a stored message with changed fields, or unchanged if it cannot be read. */
export function withFields(
  { key, value }: Pick<KeyValue, "key" | "value">,
  changes: Partial<MessageFields> | ((old: MessageFields) => Partial<MessageFields>),
): ByteString {
  const stored = decodeLenient(key, value, 0);
  if (stored.decodeError !== null) return value;
  const old: TaskEnvelope = stored.envelope;
  const fields = typeof changes === "function" ? changes(fieldsOf(old)) : changes;
  const { partition: l = old.l, priority: p = old.p, readyAt: r = old.r, hasYielded = old.s === 1, isRated } = fields;
  const { [RATE_HEADER]: _, ...headers } = old.h ?? {};
  const h = isRated === undefined ? {} : { h: isRated ? { ...headers, [RATE_HEADER]: "" } : headers };
  const w = fields.waitedMs === 0 ? undefined : (fields.waitedMs ?? old.w);
  const t = fields.returnKey === "" ? undefined : (fields.returnKey ?? old.t);
  const envelope: TaskEnvelope = { ...old, l, p, ...h, r, w, t, s: hasYielded ? 1 : undefined };
  return encodeStored({ envelope, payload: stored.payload });
}
