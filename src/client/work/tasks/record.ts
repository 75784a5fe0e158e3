/**
 * The stored state of a task, and its key layout. The keys are under `task/<type>//`, together with those of the type's
 * queue.
 */

import { invalidArgument } from "../../../shared/arguments/check.ts";
import { byteStringOfText } from "../../../shared/wire/byte-string.ts";
import type { ByteString, KeyValue } from "../../../shared/wire/kv.ts";
import { decodeJson } from "../../kv/codec.ts";
import { malformed } from "../../kv/errors.ts";
import { keyPart } from "../../kv/names.ts";
import { encodeKeyTime } from "../../kv/ordered-ids.ts";
import type { Carrier } from "../../telemetry/tracing.ts";
import { DEFAULT_PRIORITY, type MessageLocation } from "../queue/sender.ts";
import type { AttemptFailure } from "./task-error.ts";

/** The message of a task. `id` must be serialized first; see `sources.ts`. */
export interface Job {
  readonly id: string;
  /** In its stored form; see `task-codec.ts`. */
  readonly input: unknown;
  /**
   * The task fails unless it starts within this many ms. The timeout has expired once the key `queueTimeout(id)` is
   * gone.
   */
  readonly queueMs?: number | undefined;
  /** The key to which the per-key limits apply. */
  readonly key?: string | undefined;
  /** Set if the task has dependencies, which are stored at `after(id)`. `joins` is the stored field name. */
  readonly joins?: true | undefined;
  /** Overrides the type's `attempts`. Read it with `attemptsOf`. */
  readonly attempts?: number | undefined;
  /** The OpenTelemetry context of the submission. */
  readonly trace?: Carrier | undefined;
}

/**
 * The data retained for inspecting and retrying a task; see `history.ts`. Records written by older clients have none.
 */
export interface History {
  /** JSON text; empty for `undefined`. */
  readonly input?: string | undefined;
  /** Replaces a large `input`. `token` is the stored field name of the message ID. */
  readonly chunks?: { readonly token: ByteString; readonly count: number } | undefined;
  readonly submittedAt?: number;
  readonly startedAt?: number | undefined;
  readonly finishedAt?: number;
  readonly errors?: readonly AttemptFailure[] | undefined;
  readonly after?: readonly { readonly type: string; readonly id: string }[] | undefined;
  /** Set if the task failed because of a dependency. */
  readonly blocked?: true;
  readonly priority?: number;
  readonly key?: string | undefined;
  readonly attempts?: number | undefined;
  /** Retained for failed tasks, so that a retry continues the trace. */
  readonly trace?: Carrier | undefined;
}

/**
 * The record of an unfinished task. It locates the task's message in the queue, or where the message will be once
 * released.
 */
export interface OpenRecord {
  readonly state: "open";
  /** The queue partition. `lane` is the stored field name. */
  readonly lane: number;
  readonly priority: number;
  /** The message ID. `token` is the stored field name. */
  readonly token: string;
  /** When the task's delay or backoff ends, in Unix milliseconds. May be in the past. */
  readonly dueMs?: number;
  /** The key to which the per-key limits apply. */
  readonly key?: string;
  /** Why the last attempt failed. */
  readonly reason?: string;
  readonly errors?: readonly AttemptFailure[] | undefined;
}

/** The fields of an open record that determine the keys of its message. */
export interface TaskLocation extends MessageLocation {
  /** The key to which the per-key limits apply. */
  readonly key?: string | undefined;
}

/**
 * A task's record. It is written on submission, when a retry is scheduled, and when the task finishes. The stored field
 * `apart` means that the result is in the separate key `result(id)`. `state` must be serialized first; see
 * `record-scan.ts`.
 */
export type TaskRecord =
  | OpenRecord
  | {
      readonly state: "done";
      readonly result: unknown;
      readonly attempts: number;
      readonly apart?: true;
      readonly history?: History;
    }
  | { readonly state: "failed"; readonly reason: string; readonly attempts: number }
  | { readonly state: "cancelled" };

/** A parsed control key. Control keys are small, and all workers of the type watch them. */
export type Signal =
  /** A client has requested the task's cancellation. */
  | { readonly type: "cancellation"; readonly id: string }
  /** The task is waiting for its dependencies. */
  | { readonly type: "blocked"; readonly id: string }
  /** A task with a limit key was delayed. */
  | { readonly type: "delay" }
  /** State of a per-key limit: the backlog marker (n), a concurrency slot (l) or the rate window (f). */
  | { readonly type: "key"; readonly kind: "n" | "l" | "f"; readonly part: ByteString };

/**
 * Maximum size of a result that is stored in the record. It is small because a client that awaits any task receives the
 * records of all tasks of that type.
 */
export const MAX_INLINE_BYTES = 1_024;
/**
 * Maximum size of a checkpoint, a progress report, or a result together with its effects. It leaves a margin below the
 * request size limit of 1.5 MiB.
 */
export const MAX_VALUE_BYTES = 1_300_000;

export class TaskKeys {
  readonly #prefix: ByteString;

  constructor(prefix: ByteString) {
    this.#prefix = prefix;
  }

  get records(): ByteString {
    return `${this.#prefix}t/`;
  }
  record(id: string): ByteString {
    return `${this.records}${encodeId(id)}`;
  }
  histories(state: "done" | "failed" | "cancelled"): ByteString {
    return `${this.#prefix}n/${state}/`;
  }
  history(state: "done" | "failed" | "cancelled", id: string): ByteString {
    return `${this.histories(state)}${encodeId(id)}`;
  }
  inputChunks(messageId: ByteString): ByteString {
    return `${this.#prefix}y/${messageId}/`;
  }
  /** The queue's ready messages, in all partitions. */
  get readyMessages(): ByteString {
    return `${this.#prefix}m/`;
  }
  /** The queue's claims, in all partitions. */
  get claims(): ByteString {
    return `${this.#prefix}c/`;
  }
  /** A result that is too large for the record. */
  result(id: string): ByteString {
    return `${this.#prefix}r/${encodeId(id)}`;
  }
  progress(id: string): ByteString {
    return `${this.#prefix}p/${encodeId(id)}`;
  }
  checkpoint(id: string): ByteString {
    return `${this.#prefix}h/${encodeId(id)}`;
  }
  /** A key on a lease that exists until the task's queue timeout expires. */
  queueTimeout(id: string): ByteString {
    return `${this.#prefix}q/${encodeId(id)}`;
  }
  /** The dependencies of a task that has been released. */
  after(id: string): ByteString {
    return `${this.#prefix}e/${encodeId(id)}`;
  }
  /** The message of a task that is waiting for its dependencies. */
  blockedMessage(id: string): ByteString {
    return `${this.blockedMessages}${encodeId(id)}`;
  }
  get blockedMessages(): ByteString {
    return `${this.#prefix}j/`;
  }
  /** Prefix of a limit key's backlog: the messages of the tasks that are waiting for its limits. */
  keyed(limitKey: ByteString): ByteString {
    return `${this.allKeyed}${limitKey}/`;
  }
  /**
   * A message in a limit key's backlog. The keys sort by priority, then by message ID. The default priority has no
   * infix: message IDs start with a digit, which sorts between "!" and "~".
   */
  keyedMessage(limitKey: ByteString, priority: number, messageId: ByteString): ByteString {
    const infix = priority === DEFAULT_PRIORITY ? "" : `${priority < DEFAULT_PRIORITY ? "!" : "~"}${priority}.`;
    return `${this.keyed(limitKey)}${infix}${messageId}`;
  }
  get allKeyed(): ByteString {
    return `${this.#prefix}v/`;
  }
  /** A message that enters its limit key's backlog at `dueMs`. */
  delayedKeyed(dueMs: number, limitKey: ByteString, messageId: ByteString): ByteString {
    return `${this.allDelayedKeyed}${encodeKeyTime(dueMs)}/${limitKey}/${messageId}`;
  }
  get allDelayedKeyed(): ByteString {
    return `${this.#prefix}l/`;
  }

  get signals(): ByteString {
    return `${this.#prefix}g/`;
  }
  cancellation(id: string): ByteString {
    return `${this.signals}z/${encodeId(id)}`;
  }
  /** The dependencies of a task that is still blocked. */
  blocked(id: string): ByteString {
    return `${this.signals}j/${encodeId(id)}`;
  }
  /** The backlog marker, which signals that tasks may be waiting for this key's limits. */
  backlogMarker(limitKey: ByteString): ByteString {
    return `${this.signals}n/${limitKey}`;
  }
  /** Put with each `delayedKeyed` message, so that the workers set their timers. */
  get delayMarker(): ByteString {
    return `${this.signals}d`;
  }
  /** The slot of an admitted task; see `key-limiter.ts`. */
  slot(limitKey: ByteString, id: string): ByteString {
    return `${this.slots(limitKey)}${encodeId(id)}`;
  }
  slots(limitKey: ByteString): ByteString {
    return `${this.signals}l/${limitKey}/`;
  }
  /**
   * The number of starts for the key in the current rate window. Its lease expires at the end of the window.
   */
  window(limitKey: ByteString): ByteString {
    return `${this.signals}f/${limitKey}`;
  }

  /** Parses a key under `signals`. Returns null if this version does not recognize it. */
  parseSignal(key: ByteString): Signal | null {
    const [kind, name = ""] = key.slice(this.signals.length).split("/");
    switch (kind) {
      case "z":
        return { type: "cancellation", id: decodeURIComponent(name) };
      case "j":
        return { type: "blocked", id: decodeURIComponent(name) };
      case "d":
        return { type: "delay" };
      case "n":
      case "l":
      case "f":
        return { type: "key", kind, part: name };
      default:
        return null;
    }
  }
}

function encodeId(id: string): ByteString {
  return keyPart(id, "a task's id");
}

/**
 * Encodes a task's limit key for use in a store key.
 * @throws QuorateError `INVALID_ARGUMENT`
 */
export function encodeLimitKey(key: string): ByteString {
  return keyPart(key, "a task's key");
}

/** Encodes the record of an unfinished task. */
export function encodeOpen(fields: Omit<OpenRecord, "state" | "key">, key: string | undefined): ByteString {
  return encodeJson({ state: "open", ...fields, ...(key === undefined ? {} : { key }) } satisfies OpenRecord);
}

/**
 * Encodes a value as JSON, with undefined as null.
 * @throws TypeError if JSON cannot represent the value
 */
export function encodeJson(value: unknown): ByteString {
  const encoded: string | undefined = JSON.stringify(value ?? null);
  if (encoded === undefined) throw new TypeError(`it is a ${typeof value}`);
  return byteStringOfText(encoded);
}

/** @throws QuorateError `INVALID_ARGUMENT` if `bytes` do not fit in one request together with a task's keys */
export function checkSize(bytes: number, description: string): void {
  if (bytes <= MAX_VALUE_BYTES) return;
  throw invalidArgument(
    `${description} has ${bytes} bytes, limit is ${MAX_VALUE_BYTES}; store the data separately and pass a reference`,
  );
}

/** Returns as many of the first messages as one transaction can move, and at least one. */
export function fittingPrefix(messages: readonly KeyValue[]): readonly KeyValue[] {
  let bytes = 0;
  return messages.filter(({ key, value }, at) => {
    bytes += 4 * key.length + value.length;
    return at === 0 || bytes <= MAX_VALUE_BYTES;
  });
}

/** @throws QuorateError `MALFORMED` */
export function decodeRecord(key: ByteString, value: ByteString): TaskRecord {
  const record = decodeJson(key, value) as Partial<TaskRecord> | null;
  switch (record?.state) {
    case "open":
    case "done":
    case "failed":
    case "cancelled":
      return record as TaskRecord;
    default:
      throw malformed(`the task at ${key}`);
  }
}
