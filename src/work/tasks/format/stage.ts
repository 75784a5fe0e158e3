/** Derives where a task is, and the stage that users see, from its stored keys. `transitions.ts` has the diagram. */

import { comparison, isAbsent } from "../../../client/kv/requests.ts";
import type { ByteString, Compare, KeyValue } from "../../../shared/wire/kv.ts";
import { wasHandedBack } from "../../queue/store/attempt-count.ts";
import { DEFAULT_PRIORITY } from "../../queue/store/send-options.ts";
import type { Layout } from "../../storage/layout.ts";
import { PATHS } from "./steps/step-format.ts";
import { decodeRecord, storedPartition } from "./task/format.ts";
import { encodeLimitKey, type TaskKeys } from "./task/keys.ts";
import type { OpenRecord, TaskLocation, TaskRecord } from "./task/record.ts";

/** The state of a task. */
export type TaskState = "blocked" | "waiting" | "running" | "done" | "failed" | "cancelled";

/**
 * The state of a task, with the reason why it is not running.
 *
 * - `ready`: it waits only for a worker
 * - `delayed`: for its `delayMs` or a snooze to end
 * - `backingOff`: for the delay after a failed attempt to end
 * - `suspended`: for a sleep, a message or a child
 * - `blockedByKey`: for its key's limits, which a worker checks
 * - `blockedByDependencies`: for the tasks in `after`
 */
export type TaskStage =
  | "ready"
  | "delayed"
  | "backingOff"
  | "suspended"
  | "blockedByKey"
  | "blockedByDependencies"
  | "running"
  | "done"
  | "failed"
  | "cancelled";

export const STATE_OF: Readonly<Record<TaskStage, TaskState>> = {
  ready: "waiting",
  delayed: "waiting",
  backingOff: "waiting",
  suspended: "waiting",
  blockedByKey: "blocked",
  blockedByDependencies: "blocked",
  running: "running",
  done: "done",
  failed: "failed",
  cancelled: "cancelled",
};

/** The key layout of one task type. */
export interface KeySpace {
  readonly keys: TaskKeys;
  readonly layout: Layout;
}

/** Where the message of an unfinished task is. */
export type Place = "dependencies" | "delay" | "limits" | "queue";

/** A task in the queue is `claimed` if a worker holds it, and `held` for that worker itself. */
export type Position = "absent" | Place | "claimed" | "held" | "finished";

/** What the caller of `transition` knows about a task. */
export interface Task {
  readonly id: string;
  readonly position: Position;
  /** Null if the task is absent. A caller that has not read the record derives it from the message. */
  readonly record: TaskRecord | null;
  /** Undefined if the task has finished, or its message was deleted by hand. */
  readonly message?: Pick<KeyValue, "key" | "value" | "createRevision"> | undefined;
  readonly blocked?: KeyValue | undefined;
  readonly slot?: KeyValue | undefined;
  readonly cancellation?: KeyValue | undefined;
  /** Whether it has been sent messages. */
  readonly hasMailbox?: boolean;
  /** The history of a finished task, unless its record holds that. */
  readonly history?: KeyValue | undefined;
  /** Comparisons that hold as long as all this is true. A holder needs none besides its claim. */
  readonly unchanged: readonly Compare[];
  /** Only for the holder, which knows the keys that the task cannot have, and so saves their deletion. */
  readonly holder?: Holder;
  /** For a failed task, the head of the checkpoint with which its retry starts. */
  readonly keptCheckpoint?: ByteString | undefined;
}

export interface Holder {
  readonly fence: bigint;
  readonly hasRunBefore: boolean;
  readonly mayHave: Readonly<Record<OptionalKey, boolean>>;
}

export type OptionalKey = "state" | "checkpointChunks" | "inputChunks" | "deadline" | "dependencies" | "startTime";

/** A task whose keys were read at one revision. */
export interface StoredTask extends Task {
  readonly record: TaskRecord;
  readonly recordKv: KeyValue;
  readonly stage: TaskStage;
  readonly state: TaskState;
}

type Found = ReadonlyMap<ByteString, KeyValue>;

export function claimKeyOf({ layout }: KeySpace, { partition, messageId }: TaskLocation): ByteString {
  return layout.claim(partition, messageId);
}

/** Returns the keys at which the task's message may be, with their places. There are at most six. */
export function messageKeys(space: KeySpace, id: string, location: TaskLocation): ReadonlyMap<ByteString, Place> {
  const { keys, layout } = space;
  const { priority, messageId, dueMs, key } = location;
  const places = new Map<ByteString, Place>([
    [layout.message(storedPartition(location), priority, messageId), "queue"],
    [keys.blockedMessage(id), "dependencies"],
    ...backlogKeys(space, location).map((each) => [each, "limits"] as const),
  ]);
  if (dueMs === undefined) return places;
  places.set(layout.delayed(dueMs, messageId), "delay");
  return key === undefined ? places : places.set(keys.delayedKeyed(dueMs, encodeLimitKey(key), messageId), "delay");
}

/** A legacy message is in the backlog under the default priority, whatever its own is. */
function backlogKeys({ keys }: KeySpace, { priority, messageId, key }: TaskLocation): readonly ByteString[] {
  if (key === undefined) return [];
  return [...new Set([priority, DEFAULT_PRIORITY])].map((each) =>
    keys.keyedMessage(encodeLimitKey(key), each, messageId),
  );
}

/** Returns the keys that `stageOf` needs, at most five. Only the attempt count needs its value. */
export function stageKeys(space: KeySpace, id: string, record: OpenRecord): readonly ByteString[] {
  const { keys, layout } = space;
  const count = record.reason === undefined ? [] : [layout.attempts(record.messageId)];
  return [claimKeyOf(space, record), keys.blockedMessage(id), ...backlogKeys(space, record), ...count];
}

/**
 * @param found those of `stageKeys` that exist
 * @param now in Unix milliseconds
 */
export function stageOf(space: KeySpace, id: string, record: TaskRecord, found: Found, now: number): TaskStage {
  if (record.state !== "open") return record.state;
  if (found.has(claimKeyOf(space, record))) return "running";
  if (found.has(space.keys.blockedMessage(id))) return "blockedByDependencies";
  if (backlogKeys(space, record).some((key) => found.has(key))) return "blockedByKey";
  if ((record.dueMs ?? 0) <= now) return "ready";
  if (record.waits !== undefined) return "suspended";
  const count = found.get(space.layout.attempts(record.messageId));
  // A snooze keeps the reason of an earlier failure.
  return record.reason !== undefined && count !== undefined && !wasHandedBack(count) ? "backingOff" : "delayed";
}

/** Returns the key of a finished task's history, unless its record holds that. */
export function historyKeys({ keys }: KeySpace, id: string, record: TaskRecord): ByteString[] {
  const hasNone = record.state === "open" || (record.state === "done" && record.history !== undefined);
  return hasNone ? [] : [keys.history(record.state, id)];
}

/** Returns the keys that `storedTask` needs besides the record, at most 12. */
export function storedKeys(space: KeySpace, id: string, record: TaskRecord): readonly ByteString[] {
  const { keys } = space;
  if (record.state !== "open") return historyKeys(space, id, record);
  const slot = record.key === undefined ? [] : [keys.slot(encodeLimitKey(record.key), id)];
  const others = [keys.cancellation(id), keys.blocked(id), ...slot, ...messageKeys(space, id, record).keys()];
  return [...new Set([...stageKeys(space, id, record), ...others, keys.steps(id) + PATHS.totals])];
}

/**
 * @param found those of `storedKeys` that existed together with the record
 * @throws QuorateError `MALFORMED`
 */
export function storedTask(space: KeySpace, id: string, recordKv: KeyValue, found: Found, now: number): StoredTask {
  const { keys } = space;
  const record = decodeRecord(recordKv.key, recordKv.value);
  const stage = stageOf(space, id, record, found, now);
  const task = { id, record, recordKv, stage, state: STATE_OF[stage] };
  const unchanged = [comparison(recordKv.key, { modRevision: recordKv.modRevision })];
  if (record.state !== "open") {
    return { ...task, position: "finished", history: found.get(keys.history(record.state, id)), unchanged };
  }
  const [key, place] = [...messageKeys(space, id, record)].find(([each]) => found.has(each)) ?? [];
  for (const each of [claimKeyOf(space, record), keys.cancellation(id), ...(key === undefined ? [] : [key])]) {
    unchanged.push(comparison(each, { modRevision: found.get(each)?.modRevision ?? 0 }));
  }
  return {
    ...task,
    position: stage === "running" ? "claimed" : (place ?? "queue"),
    message: found.get(key ?? ""),
    blocked: found.get(keys.blocked(id)),
    slot: record.key === undefined ? undefined : found.get(keys.slot(encodeLimitKey(record.key), id)),
    hasMailbox: found.has(keys.steps(id) + PATHS.totals),
    cancellation: found.get(keys.cancellation(id)),
    unchanged,
  };
}

/** Returns an unclaimed task of which only these keys were read. It is unchanged as long as they are. */
export function taskAt(
  id: string,
  position: Place,
  location: TaskLocation,
  read: { readonly message: KeyValue; readonly blocked?: KeyValue; readonly slot?: KeyValue },
): Task {
  const unchanged = Object.values(read).map(({ key, modRevision }) => comparison(key, { modRevision }));
  return { id, position, record: { state: "open", ...location }, ...read, unchanged };
}

/** @param mayExist false for a generated ID, which is unique and so needs no check */
export function absentTask({ keys }: KeySpace, id: string, mayExist = true): Task {
  return { id, position: "absent", record: null, unchanged: mayExist ? [isAbsent(keys.record(id))] : [] };
}
