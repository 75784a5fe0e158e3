/** What is kept of a task beside its message, and where: below `task/<type>//`, beside the keys of its queue. */

import { invalidArgument } from "../../../shared/arguments/check.ts";
import { stringifyResult, warnTooLarge } from "../../../shared/arguments/result.ts";
import { byteStringOfText } from "../../../shared/wire/byte-string.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import { decodeJson } from "../../kv/codec.ts";
import { malformed } from "../../kv/errors.ts";
import { keyPart } from "../../kv/names.ts";
import type { Carrier } from "../../telemetry/tracing.ts";
import type { AttemptFailure } from "./task-error.ts";

/** The message of a task. `id` must be serialized first; see `page.ts`. */
export interface Job {
  readonly id: string;
  readonly input: unknown;
  /** It fails if it is not begun within so many ms: its ticket says whether it is still in time. */
  readonly queueMs?: number | undefined;
  /** Of its limits. */
  readonly key?: string | undefined;
  /** It came after others: which, is kept at `after(id)`. */
  readonly joins?: true | undefined;
  /** Overrides the type's `attempts`. */
  readonly attempts?: number | undefined;
  /** The OpenTelemetry context of the submission. */
  readonly trace?: Carrier | undefined;
}

/** What is retained of a task for inspection and retry; see `history.ts`. Older clients wrote none of it. */
export interface History {
  /** JSON text; empty for `undefined`. */
  readonly input?: string | undefined;
  /** Replaces a large `input`. */
  readonly chunks?: { readonly token: ByteString; readonly count: number } | undefined;
  readonly submittedAt?: number;
  readonly startedAt?: number | undefined;
  readonly finishedAt?: number;
  readonly errors?: readonly AttemptFailure[] | undefined;
  readonly after?: readonly { readonly type: string; readonly id: string }[] | undefined;
  /** It failed because of a dependency. */
  readonly blocked?: true;
  readonly priority?: number;
  readonly key?: string | undefined;
  readonly attempts?: number | undefined;
  /** Retained for failed tasks, so that a retry continues the trace. */
  readonly trace?: Carrier | undefined;
}

/** Where the message of a task that has not ended is, or is going to be. */
export interface OpenRecord {
  readonly state: "open";
  readonly lane: number;
  readonly priority: number;
  readonly token: string;
  /** It is delayed until then, or was; ms of Unix time. */
  readonly dueMs?: number;
  /** Of its limits. */
  readonly key?: string;
  /** Why its last attempt failed. */
  readonly reason?: string;
  readonly errors?: readonly AttemptFailure[] | undefined;
}

/** Written when it is submitted, when it is put off, and when it ends. `apart`: the result is at `result(id)`. */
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

/** What of a task's keys is small, and changes: all workers of the type follow it. */
export type Signal =
  /** Somebody wants it to end. */
  | { readonly type: "cancellation"; readonly id: string }
  /** It waits for others. */
  | { readonly type: "blocked"; readonly id: string }
  /** Of the limits of a key: tasks may wait (n), one counts (l), some were let in (f). */
  | { readonly type: "key"; readonly kind: "n" | "l" | "f"; readonly part: ByteString };

/** Results up to this are in the record, which everybody reads who waits for any task of the type; bytes. */
export const MAX_INLINE_BYTES = 1_024;
/** A checkpoint, or what is told of the progress; or a result with all its effects. Stores take 1.5 MiB at once. */
const MAX_VALUE_BYTES = 1_300_000;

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
  /** As long as it is there, the task may still be begun. On a lease. */
  queueTimeout(id: string): ByteString {
    return `${this.#prefix}q/${encodeId(id)}`;
  }
  /** What it came after. */
  after(id: string): ByteString {
    return `${this.#prefix}e/${encodeId(id)}`;
  }
  /** The message of one that waits for others. */
  blockedMessage(id: string): ByteString {
    return `${this.blockedMessages}${encodeId(id)}`;
  }
  get blockedMessages(): ByteString {
    return `${this.#prefix}j/`;
  }
  /** The messages of those that wait for the limits of their key. */
  keyed(limitKey: ByteString): ByteString {
    return `${this.allKeyed}${limitKey}/`;
  }
  /** Where a task waits for per-key limits. For a task without a key, a key that never exists. */
  keyedMessage({ key, token }: Pick<OpenRecord, "key" | "token">): ByteString {
    return key === undefined ? `${this.allKeyed}?` : `${this.keyed(encodeLimitKey(key))}${token}`;
  }
  get allKeyed(): ByteString {
    return `${this.#prefix}v/`;
  }

  get signals(): ByteString {
    return `${this.#prefix}g/`;
  }
  cancellation(id: string): ByteString {
    return `${this.signals}z/${encodeId(id)}`;
  }
  /** What one waits for that waits for others. */
  blocked(id: string): ByteString {
    return `${this.signals}j/${encodeId(id)}`;
  }
  /** Tasks of the key may wait. */
  backlogMarker(limitKey: ByteString): ByteString {
    return `${this.signals}n/${limitKey}`;
  }
  /** One that counts for the concurrency of its key, until it ends. */
  slot(limitKey: ByteString, id: string): ByteString {
    return `${this.slots(limitKey)}${encodeId(id)}`;
  }
  slots(limitKey: ByteString): ByteString {
    return `${this.signals}l/${limitKey}/`;
  }
  /** How many of a key were let in, on a lease as long as the window. */
  window(limitKey: ByteString): ByteString {
    return `${this.signals}f/${limitKey}`;
  }

  /** What a key below `signals` tells; null: nothing that this version knows. */
  parseSignal(key: ByteString): Signal | null {
    const [kind, name = ""] = key.slice(this.signals.length).split("/");
    switch (kind) {
      case "z":
        return { type: "cancellation", id: decodeURIComponent(name) };
      case "j":
        return { type: "blocked", id: decodeURIComponent(name) };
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

/** The key of limits, as part of a store's key. @throws QuorateError `INVALID_ARGUMENT` */
export function encodeLimitKey(key: string): ByteString {
  return keyPart(key, "a task's key");
}

/** The record of one that has not ended. */
export function encodeOpen(fields: Omit<OpenRecord, "state" | "key">, key: string | undefined): ByteString {
  return encodeJson({ state: "open", ...fields, ...(key === undefined ? {} : { key }) } satisfies OpenRecord);
}

/** JSON; undefined becomes null. @throws TypeError for what it cannot say */
export function encodeJson(value: unknown): ByteString {
  const encoded: string | undefined = JSON.stringify(value ?? null);
  if (encoded === undefined) throw new TypeError(`it is a ${typeof value}`);
  return byteStringOfText(encoded);
}

/**
 * Encodes a handler's return value or progress report, in the space that `effectBytes` of effects leave.
 * @param what names it in a warning
 * @throws QuorateError `INVALID_ARGUMENT` if the effects alone are too large: they cannot commit, so the work is not done
 */
export function encodeResult(value: unknown, description: string, effectBytes = 0): ByteString {
  checkSize(effectBytes, "the set of a task's effects");
  return byteStringOfText(stringifyResult(value, description, MAX_VALUE_BYTES - effectBytes) ?? "null");
}

/** Null if it is too large. The next attempt can continue from an earlier checkpoint, but not from part of this one. */
export function encodeCheckpoint(state: unknown, description: string): ByteString | null {
  const encoded = byteStringOfText(stringifyResult(state, description) ?? "null");
  if (encoded.length <= MAX_VALUE_BYTES) return encoded;
  warnTooLarge(description, encoded.length, MAX_VALUE_BYTES, "the previous checkpoint is kept");
  return null;
}

/** @throws QuorateError `INVALID_ARGUMENT` if one request cannot hold so many bytes together with a task's keys */
export function checkSize(bytes: number, description: string): void {
  if (bytes <= MAX_VALUE_BYTES) return;
  throw invalidArgument(
    `${description} has ${bytes} bytes, limit is ${MAX_VALUE_BYTES}; store the data separately and pass a reference`,
  );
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
