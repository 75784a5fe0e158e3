/** The key ranges in which the tasks of each state are found. */
import type { ByteString, KeyValue } from "../../../../shared/wire/kv.ts";
import { decodeJson } from "../../../kv/codec.ts";
import { textOfPart } from "../../../kv/names.ts";
import { getOp, rangeAt, rangeRequest } from "../../../kv/requests.ts";
import { decodeLenient } from "../../queue/envelope.ts";
import { LOWEST_PRIORITY, messageIdOf } from "../../queue/layout.ts";
import { decodeRecord, type TaskRecord } from "../state/record.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import type { NextRead } from "./record-scan.ts";

/** The state of a task. */
export type TaskState = "blocked" | "waiting" | "running" | "done" | "failed" | "cancelled";

/** A task to summarize, with its record if that was already read. */
export interface ListedTask {
  readonly id: string;
  readonly record?: TaskRecord;
}

/** A key range that has a key for each candidate task. */
export interface Source {
  readonly prefix: ByteString;
  /** What the keys end in. Only keys that end in the task's ID are in ID order. */
  readonly keyedBy: "task" | "message";
  /** True if `taskOf` does not need the value. */
  readonly keysOnly: boolean;
  readonly taskOf: (kv: KeyValue) => ListedTask | null | Promise<ListedTask | null>;
}

/**
 * Returns the smallest ranges that cover the tasks in `state` whose encoded ID starts with `idPrefix`. They are in the
 * order in which a message moves, so that reading them one after another does not miss a message that moves meanwhile.
 */
export function sourcesOf(
  typeContext: TaskTypeContext,
  state: TaskState | undefined,
  idPrefix: ByteString,
  nextRead: NextRead,
): readonly Source[] {
  const { keys, layout } = typeContext;
  const messages = (prefix: ByteString): Source => ({
    prefix,
    keyedBy: "message",
    keysOnly: false,
    taskOf: (kv) => taskOfMessage(typeContext, kv, nextRead),
  });
  if (state === "failed" || state === "cancelled") return [indexSource(keys.histories(state), idPrefix)];
  // Messages are not sorted by ID, so a prefix search reads the records.
  if (idPrefix === "") {
    if (state === "blocked") return [indexSource(keys.blockedMessages, ""), messages(keys.allKeyed)];
    if (state === "waiting") return [layout.allDelayed, keys.allDelayedKeyed, keys.readyMessages].map(messages);
    if (state === "running") {
      const taskOf = (kv: KeyValue): Promise<ListedTask | null> => taskOfClaim(typeContext, kv, nextRead);
      return [{ prefix: keys.claims, keyedBy: "message", keysOnly: true, taskOf }];
    }
  }
  return [recordSource(typeContext, idPrefix)];
}

export function recordSource({ keys }: TaskTypeContext, idPrefix: ByteString): Source {
  const taskOf = ({ key, value }: KeyValue): ListedTask => ({
    id: textOfPart(key.slice(keys.records.length)),
    record: decodeRecord(key, value),
  });
  return { prefix: `${keys.records}${idPrefix}`, keyedBy: "task", keysOnly: false, taskOf };
}

/** A range whose keys consist of `prefix` and a task's ID. */
export function indexSource(prefix: ByteString, idPrefix: ByteString): Source {
  const taskOf = ({ key }: KeyValue): ListedTask => ({ id: textOfPart(key.slice(prefix.length)) });
  return { prefix: `${prefix}${idPrefix}`, keyedBy: "task", keysOnly: true, taskOf };
}

/**
 * Finds the task of a claim. The claim's key has the partition and message ID but not the priority, so every priority
 * is read.
 */
async function taskOfClaim(
  typeContext: TaskTypeContext,
  { key }: KeyValue,
  nextRead: NextRead,
): Promise<ListedTask | null> {
  const { store, keys, layout } = typeContext;
  const partition = Number.parseInt(key.slice(keys.claims.length), 16);
  const success = layout
    .withHidden(partition)
    .flatMap((each) =>
      Array.from({ length: LOWEST_PRIORITY + 1 }, (_, priority) =>
        getOp(layout.message(each, priority, messageIdOf(key))),
      ),
    );
  const { responses } = await store.txn({ compare: [], success, failure: [] }, nextRead());
  const [message] = success.flatMap((_, at) => rangeAt(responses, at).kvs);
  return message === undefined ? null : await taskOfMessage(typeContext, message, nextRead);
}

/**
 * Finds the task of a message. The task ID is the first field of a job's JSON, so only the first chunk of a large job
 * is read.
 */
async function taskOfMessage(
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
