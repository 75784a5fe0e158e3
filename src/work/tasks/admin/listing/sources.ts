/** The key ranges in which the tasks of each state are found. */

import type { ReadOptions } from "../../../../client/connection/store.ts";
import { decodeJson } from "../../../../client/kv/codec.ts";
import type { KeyRange } from "../../../../client/kv/list-and-watch.ts";
import { readKeys, readNamed } from "../../../../client/kv/multi-read.ts";
import { textOfPart } from "../../../../client/kv/names.ts";
import { encodeKeyTime } from "../../../../client/kv/ordered-ids.ts";
import { getOp, prefixEnd, prefixRange, rangeRequest } from "../../../../client/kv/requests.ts";
import type { NextRead } from "../../../../client/kv/value-scan.ts";
import type { ByteString, KeyValue } from "../../../../shared/wire/kv.ts";
import { decodeLenient } from "../../../queue/store/envelope.ts";
import { LOWEST_PRIORITY, messageIdOf } from "../../../storage/layout.ts";
import { type KeySpace, STATE_OF, type TaskStage, type TaskState } from "../../format/stage.ts";
import { decodeRecord } from "../../format/task/format.ts";
import type { TaskKeys } from "../../format/task/keys.ts";
import type { TaskRecord } from "../../format/task/record.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";

/** The tasks to list: those in a state or a stage, or all. */
export type Selection = TaskState | TaskStage | undefined;

export function stateOf(selection: Selection): TaskState | undefined {
  return selection === "blocked" || selection === "waiting" ? selection : selection && STATE_OF[selection];
}

/** Returns the ranges of the delayed messages that are due at `now`, and of the others. */
export function delayRanges({ keys, layout }: KeySpace, now: number): Record<"due" | "notDue", readonly KeyRange[]> {
  const prefixes = [layout.allDelayed, keys.allDelayedKeyed];
  const split = (prefix: ByteString): ByteString => prefix + encodeKeyTime(now + 1);
  return {
    due: prefixes.map((prefix) => ({ key: prefix, rangeEnd: split(prefix) })),
    notDue: prefixes.map((prefix) => ({ key: split(prefix), rangeEnd: prefixEnd(prefix) })),
  };
}

/** A task to summarize, with its record if that was already read. */
export interface ListedTask {
  readonly id: string;
  readonly record?: TaskRecord;
}

/** A key range that has a key for each candidate task. */
export interface Source {
  readonly prefix: ByteString;
  /** Within `prefix`. */
  readonly range: KeyRange;
  /** What the keys end in. Only keys that end in the task's ID are in ID order. */
  readonly keyedBy: "task" | "message";
  /** True if `taskOf` does not need the value. */
  readonly keysOnly: boolean;
  readonly taskOf: (kv: KeyValue) => ListedTask | null | Promise<ListedTask | null>;
}

/**
 * Returns the smallest ranges that cover the selected tasks whose encoded ID starts with `idPrefix`. They are in the
 * order in which a message moves, so that reading them one after another does not miss a message that moves meanwhile.
 */
export function sourcesOf(
  typeContext: TaskTypeContext,
  selection: Selection,
  idPrefix: ByteString,
  nextRead: NextRead,
): readonly Source[] {
  const { store, keys, layout } = typeContext;
  const state = stateOf(selection);
  const messages = (prefix: ByteString, range = prefixRange(prefix)): Source => ({
    prefix,
    range,
    keyedBy: "message",
    keysOnly: false,
    taskOf: (kv) => taskOfMessage(typeContext, kv, nextRead),
  });
  if (state === "failed" || state === "cancelled") return [indexSource(keys.histories(state), idPrefix)];
  // Messages are not sorted by ID, so a prefix search reads the records.
  if (idPrefix === "") {
    if (state === "blocked") {
      const [dependencies, limits] = [indexSource(keys.blockedMessages, ""), messages(keys.allKeyed)];
      return selection === "blocked" ? [dependencies, limits] : [selection === "blockedByKey" ? limits : dependencies];
    }
    if (state === "waiting") {
      const delays = [layout.allDelayed, keys.allDelayedKeyed];
      if (selection === "waiting") return [...delays, keys.readyMessages].map((prefix) => messages(prefix));
      const ranges = delayRanges(typeContext, store.clock.wallClock())[selection === "ready" ? "due" : "notDue"];
      const delayed = delays.map((prefix, at) => messages(prefix, ranges[at]));
      return selection === "ready" ? [...delayed, noticeSource(keys), messages(keys.readyMessages)] : delayed;
    }
    if (state === "running") {
      const taskOf = (kv: KeyValue): Promise<ListedTask | null> => taskOfClaim(typeContext, kv, nextRead);
      return [{ prefix: keys.claims, range: prefixRange(keys.claims), keyedBy: "message", keysOnly: true, taskOf }];
    }
  }
  return [recordSource(typeContext, idPrefix)];
}

export function recordSource({ keys }: TaskTypeContext, idPrefix: ByteString): Source {
  const taskOf = ({ key, value }: KeyValue): ListedTask => ({
    id: textOfPart(key.slice(keys.records.length)),
    record: decodeRecord(key, value),
  });
  const prefix = `${keys.records}${idPrefix}`;
  return { prefix, range: prefixRange(prefix), keyedBy: "task", keysOnly: false, taskOf };
}

/** A range whose keys consist of `prefix` and a task's ID. */
export function indexSource(prefix: ByteString, idPrefix: ByteString): Source {
  const taskOf = ({ key }: KeyValue): ListedTask => ({ id: textOfPart(key.slice(prefix.length)) });
  return { prefix: prefix + idPrefix, range: prefixRange(prefix + idPrefix), keyedBy: "task", keysOnly: true, taskOf };
}

/** Finds the suspended tasks that are ready because something has arrived. */
function noticeSource({ allNotices: prefix }: TaskKeys): Source {
  const taskOf = ({ key }: KeyValue): ListedTask => ({ id: textOfPart(key.slice(prefix.length).split("/")[0] ?? "") });
  return { prefix, range: prefixRange(prefix), keyedBy: "message", keysOnly: true, taskOf };
}

/**
 * Finds the task of a claim. The claim's key has the partition and message ID but not the priority, so every priority
 * is read.
 */
export async function taskOfClaim(
  typeContext: TaskTypeContext,
  { key }: KeyValue,
  nextRead: NextRead,
): Promise<ListedTask | null> {
  const { store, keys, layout } = typeContext;
  const partition = Number.parseInt(key.slice(keys.claims.length), 16);
  const priorities = Array.from({ length: LOWEST_PRIORITY + 1 }, (_, priority) => priority);
  const candidates = layout
    .withHidden(partition)
    .flatMap((each) => priorities.map((priority) => layout.message(each, priority, messageIdOf(key))));
  const [message] = (await readKeys(store, candidates, nextRead())).values();
  return message === undefined ? null : await taskOfMessage(typeContext, message, nextRead);
}

/**
 * Finds the task of a message. The task ID is the first field of a job's JSON, so only the first chunk of a large job
 * is read.
 */
export async function taskOfMessage(
  { store, layout }: TaskTypeContext,
  { key, value }: KeyValue,
  nextRead: NextRead,
): Promise<ListedTask | null> {
  const { envelope, payload } = decodeLenient(key, value, 0);
  const start =
    envelope.c === undefined
      ? payload
      : (await store.range(rangeRequest(layout.chunk(messageIdOf(key), 0)), nextRead())).kvs[0]?.value;
  const quoted = /^\{"id":("(?:[^"\\]|\\.)+")/.exec(start ?? "")?.[1];
  return quoted === undefined ? null : { id: decodeJson(key, quoted) as string };
}

/** Counts the keys of the sources. */
export async function countSources(
  { store }: TaskTypeContext,
  sources: readonly Source[],
  maxCount: number,
  options: ReadOptions,
): Promise<number> {
  const reads = sources.map(({ range: { key, rangeEnd } }) => getOp(key, { rangeEnd, countOnly: true, maxCount }));
  return (await readNamed(store, { counts: reads }, options)).counts.reduce((sum, { count }) => sum + count, 0);
}
