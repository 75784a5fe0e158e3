/**
 * The steps of a finished task. They cannot all be attached to the result's lease in one transaction, so they are copied
 * into chunks on that lease, and the transaction that finishes the task deletes the originals.
 */

import { malformed } from "../../../../client/kv/errors.ts";
import { hex } from "../../../../client/kv/ordered-ids.ts";
import { comparison, deleteOp, deletePrefixOp, prefixEnd, putOp } from "../../../../client/kv/requests.ts";
import type { ByteString, Compare, KeyValue, LeaseId, RequestOp } from "../../../../shared/wire/kv.ts";
import { CHUNK_BYTES } from "../../../storage/chunks.ts";
import type { TaskKeys } from "../task/keys.ts";
import { LOG_PREFIX } from "../task/log-format.ts";
import { encodeJson } from "../task/record.ts";
import { isOutput } from "./output-format.ts";
import {
  decodeItem,
  type Message,
  PATHS,
  type PendingMessage,
  pendingIn,
  type StepData,
  stepsIn,
} from "./step-format.ts";

/** An archive up to this size is written together with the final record. */
const MAX_INLINE_BYTES = 32 << 10;
/** Larger values are not shown in a timeline, and are retained only for a failed task, because a retry needs them. */
export const MAX_SHOWN_BYTES = 4_096;
/** A few deletions of single keys batch better than that of a range. But a child may have left keys that were not read. */
const MAX_SINGLE_DELETIONS = 8;

export const MAX_LATE_MESSAGES = 1_000;
const MAX_LATE_BYTES = 256 << 10;

/** The messages that the finish of a task did not see; see `../../store/steps/unreceived.ts`. */
export interface LateMessages {
  /** That of the final record. The list may outlast a task that is removed, until its lease expires. */
  readonly revision: number;
  readonly messages: readonly PendingMessage[];
}

/** A message of `tx.send`; see `../failed-delivery.ts`. */
export interface UnreceivedMessage extends Message {
  readonly name: string;
  /** Its position in the mailbox. */
  readonly number: number;
}

export interface ArchiveWrites {
  /** For `History.stepBytes`. */
  readonly stepBytes: number | undefined;
  /** Whether a failed task has finished a step, or submitted a child or members. */
  readonly hasWorked?: boolean;
  /** Whether it has called a child or added members, in any of its runs. */
  readonly hasChildren?: boolean;
  /** The messages of a done task that must become failed deliveries before `commit`. */
  readonly unreceived?: readonly UnreceivedMessage[];
  /** Must be written before `commit`, each in its own request. */
  readonly chunks: readonly RequestOp[];
  readonly commit: readonly RequestOp[];
  /** Holds unless a message has arrived that the archive lacks. */
  readonly unchanged: readonly Compare[];
}

export interface ArchiveOptions {
  readonly isFailed: boolean;
  readonly isDone?: boolean;
  readonly lease: LeaseId;
  /** Whether the task may have notices, and keys that `data` lacks. */
  readonly mayHaveNotices: boolean;
  /** Unless this holds, the original keys are left to the resumer, which handles the late messages and outcomes. */
  readonly discardsIf?: Compare | undefined;
}

export function archiveWrites(
  keys: TaskKeys,
  id: string,
  data: StepData,
  { isFailed, isDone = false, lease, mayHaveNotices, discardsIf }: ArchiveOptions,
): Omit<ArchiveWrites, "unchanged"> {
  const unreceived = isDone ? unreceivedIn(data) : [];
  // Without its ID, a retry of the failed delivery is not taken for a duplicate.
  const omitted = new Set([PATHS.failing, ...unreceived.map((message) => PATHS.messageId(message.id))]);
  let packed = "";
  for (const [path, stored] of data) {
    const value = isFailed ? stored : abridged(path, stored);
    if (value !== null && !omitted.has(path)) packed += packItem(path, value);
  }
  const prefix = archiveChunks(keys, id, packed.length);
  const puts: RequestOp[] = [];
  for (let at = 0; at < packed.length; at += CHUNK_BYTES) {
    puts.push(putOp(`${prefix}${hex(puts.length, 4)}`, packed.slice(at, at + CHUNK_BYTES), lease));
  }
  const root = keys.steps(id);
  let deletions = mayHaveNotices
    ? discardOps(keys, id)
    : data.size > MAX_SINGLE_DELETIONS || hasCalls(data) || [...data.keys()].some(isOutput)
      ? [deletePrefixOp(root)]
      : [...data.keys()].map((path) => deleteOp(root + path));
  if (discardsIf !== undefined) {
    const request = { compare: [discardsIf], success: deletions, failure: [putOp(keys.resumeNotice(id), "")] };
    deletions = [{ type: "txn", request }];
  }
  const isInline = packed.length <= MAX_INLINE_BYTES;
  return {
    stepBytes: packed.length === 0 ? undefined : packed.length,
    hasWorked: isFailed && hasWorked(data),
    hasChildren: hasCalls(data) || data.keys().some((path) => path.startsWith(PATHS.allChildren)),
    unreceived,
    chunks: isInline ? [] : puts,
    commit: isInline ? [...puts, ...deletions] : deletions,
  };
}

/** Leaves out damaged messages, which must not keep their task from finishing. */
function unreceivedIn(data: StepData): UnreceivedMessage[] {
  const messages: UnreceivedMessage[] = [];
  for (const [path, stored] of data) {
    if (!path.startsWith(PATHS.allMessages)) continue;
    for (const { name } of pendingIn(new Map([[path, stored]]))) {
      const message = decodeItem<Message>(path, stored);
      if (message.viaSql === true) messages.push({ ...message, name, number: PATHS.numberOf(path) });
    }
  }
  return messages;
}

function hasWorked(data: StepData): boolean {
  if ([...data.keys()].some((path) => path.startsWith(PATHS.completions) || path.startsWith(PATHS.adds))) return true;
  const steps = stepsIn(data, { skipsDamaged: true });
  return steps.some(({ kind, state, child }) => child !== undefined || (kind === "step" && state === "done"));
}

export function packItem(path: ByteString, value: ByteString): ByteString {
  return `${path} ${value.length} ${value}`;
}

/** The prefix of a failed task's late outcomes, each packed like an archive. See `../../store/steps/late-outcomes.ts`. */
export function lateOutcomes(keys: TaskKeys, id: string): ByteString {
  return `${keys.archive(id)}c:`;
}

/** Holds unless a child has reported to the mailbox under `root` after `revision`. */
export function noOutcomeAfter(root: ByteString, revision: number): Compare {
  return comparison(root + PATHS.outcomes, { modRevision: revision + 1 }, "<", prefixEnd(root + PATHS.outcomes));
}

export function hasCalls(data: StepData): boolean {
  return [...data.keys()].some((path) => path.includes(":call:"));
}

/** @throws QuorateError `MALFORMED` */
export function unpackArchive(prefix: ByteString, packed: ByteString, stepBytes: number = packed.length): StepData {
  const data: StepData = new Map();
  for (let at = 0; at < stepBytes;) {
    const item = archivedItemAt(packed, at);
    if (item === null) throw malformed(`the steps at ${prefix}`);
    data.set(item.path, packed.slice(item.start, (at = item.end)));
  }
  return data;
}

/** Returns an item's path and the bounds of its value, or null unless a whole header starts at `at`. */
export function archivedItemAt(
  packed: ByteString,
  at: number,
): { readonly path: ByteString; readonly start: number; readonly end: number } | null {
  const header = /(\S+) (\d+) /y;
  header.lastIndex = at;
  const [, path, length] = header.exec(packed) ?? [];
  return path === undefined ? null : { path, start: header.lastIndex, end: header.lastIndex + Number(length) };
}

export function lateMessagesKey(keys: TaskKeys, id: string): ByteString {
  return `${keys.archive(id)}late`;
}

/** Returns the write that lists late messages for as long as the final record exists. */
export function lateMessagesOp(
  keys: TaskKeys,
  id: string,
  record: KeyValue,
  all: readonly PendingMessage[],
): RequestOp {
  let bytes = 0;
  const messages = all.filter((message) => (bytes += encodeJson(message).length) <= MAX_LATE_BYTES);
  const list: LateMessages = { revision: record.modRevision, messages };
  return putOp(lateMessagesKey(keys, id), encodeJson(list), record.lease);
}

/** Returns the write that lets a task finish during a stream of messages, each of which invalidates its archive. */
export function delaySendersOp(keys: TaskKeys, id: string): RequestOp {
  return putOp(keys.steps(id) + PATHS.failing, "");
}

/** Returns the deletions of an unfinished task's steps, mailbox and notices. */
export function discardOps(keys: TaskKeys, id: string): RequestOp[] {
  return [deletePrefixOp(keys.steps(id)), deletePrefixOp(keys.notices(id))];
}

/**
 * Several clients may archive an unclaimed task at once, and read different messages. The size in the key keeps their
 * chunks apart.
 */
export function archiveChunks(keys: TaskKeys, id: string, bytes: number): ByteString {
  return `${keys.archive(id)}${bytes}/`;
}

/** Returns what the timeline, `cancel()`, the readers of outputs and the deduplication of messages need of a key, or null if they need nothing. */
function abridged(path: ByteString, stored: ByteString): ByteString | null {
  if (path.startsWith(PATHS.messageIds) || path.startsWith(LOG_PREFIX) || isOutput(path)) return stored;
  if (path.startsWith(PATHS.allChildren)) return stored;
  if (path.startsWith(PATHS.allMessages)) return stored.slice(0, stored.indexOf("\n") + 1);
  if (!path.startsWith(PATHS.steps) || path.startsWith(PATHS.reservations)) return null;
  const valueAt = stored.indexOf("\n") + 1;
  const bytes = stored.length - valueAt;
  // The step is not decoded, because a damaged one must not keep its task from finishing.
  return bytes > MAX_SHOWN_BYTES ? stored.slice(0, valueAt).replace(/\}\n$/, `,"omittedBytes":${bytes}}\n`) : stored;
}
