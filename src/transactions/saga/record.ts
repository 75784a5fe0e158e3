/**
 * The stored record of a saga, and its key layout:
 *
 *     saga/<type>//r/<id>       the record
 *     saga/<type>//l/<id>/a     the saga is in progress and can be cancelled; the value is its plan's shape
 *     saga/<type>//l/<id>/f     the saga is in progress and cannot be cancelled (past its pivot, or repaired)
 *     saga/<type>//l/<id>/o     the owner key, attached to the owner's lease
 *     saga/<type>//l/<id>/c     cancellation was requested; the value is the reason
 *     saga/<type>//l/<id>/x     the saga has chunks that are not yet attached to its record's lease
 *     saga/<type>//s/<id>       the saga is stuck; only a hint, because data of 0.10 can lack it or hold a stale one
 *     saga/<type>//v/<id>/…     the chunks of outputs that do not fit in the record (`output-chunks.ts`)
 *     saga/<type>//d/<process>  a running definition, attached to its process's lease; the value is its plan's shape
 *
 * Processes watch the keys under `l/` to find sagas to take over. Except for `x`, these keys are deleted when a saga
 * finishes or becomes stuck. Only the owner updates the record, or an operator while there is no owner.
 */

import type { Omission } from "../../client/codec/partial-result.ts";
import type { TypeNote } from "../../client/codec/type-note.ts";
import { decodeJson } from "../../client/kv/codec.ts";
import { malformed } from "../../client/kv/errors.ts";
import { keyPart, namePrefix, textOfPart } from "../../client/kv/names.ts";
import { byteStringOfText } from "../../shared/wire/byte-string.ts";
import type { ByteString } from "../../shared/wire/kv.ts";
import { BARRIER_KEEP_MS } from "../tcc/barrier.ts";

/**
 * The state of a saga:
 *
 * - `running`, `compensating`: in progress
 * - `stuck`: a compensation, or a step after the pivot, failed permanently; an operator must retry or skip it. A
 *   status also has this state while no running definition matches the saga.
 * - `done`, `compensated`: finished
 */
export type SagaState = "running" | "compensating" | "stuck" | "done" | "compensated";

/**
 * The recorded progress of a step.
 *
 * - `begun`: started, and may have taken effect
 * - `done`: completed successfully
 * - `failed`: will not be retried, but may have taken effect
 * - `refused`: known to have had no effect
 */
export interface StepRecord {
  readonly run: "begun" | "done" | "failed" | "refused";
  readonly attempts: number;
  /** The step's output, once it is `done`. */
  readonly output?: unknown;
  /** Set if the output was not stored whole: says what is missing and why. Reading that part throws `RESULT_NOT_STORED`. */
  readonly missing?: string;
  /** State of the compensation; `skipped` if an operator skipped it. */
  readonly undo?: "begun" | "done" | "failed" | "skipped";
  readonly undoAttempts?: number;
  /** Why the last attempt failed. */
  readonly reason?: string;
}

/** Refers to the JSON of an output, which is stored under `<name>/` in the saga's chunks. */
export interface OutputChunks {
  readonly name: string;
  readonly bytes: number;
}

/** A step's output as the record holds it (`outputs.ts`). */
export interface StoredOutput {
  readonly output?: unknown;
  /** The note of `output`. Chunks have their own. */
  readonly types?: TypeNote | undefined;
  readonly chunks?: OutputChunks;
  readonly notStored?: Omission;
}

/** An event in a saga's history, with its time in Unix milliseconds. */
export interface SagaEvent {
  readonly at: number;
  readonly what:
    | "started"
    | "taken over"
    | "begun"
    | "done"
    | "failed"
    | "cancelled"
    | "compensating"
    | "stuck"
    | "ended"
    | "retried"
    | "skipped";
  readonly step?: string;
  readonly kind?: "run" | "compensate";
  readonly attempt?: number;
  /** The reason for the event, or its author. */
  readonly note?: string;
}

/** An audit log entry: an operator's action, its time in Unix milliseconds, and the reason. */
export interface SagaAudit {
  readonly at: number;
  readonly did: "retry" | "skip";
  readonly by: string;
  readonly reason: string;
  readonly step?: string;
}

export interface SagaRecord {
  /** The first field of the stored JSON, on which `unfinished.ts` relies. */
  readonly state: SagaState;
  readonly shape: string;
  /** The steps that have a compensation. Absent if the saga has only had owners of earlier releases. */
  readonly compensations?: readonly string[];
  /** Set before the first step, if the idempotency keys contain `startedAt`. */
  readonly uniqueKeys?: true;
  readonly input: unknown;
  readonly inputTypes?: TypeNote | undefined;
  /** Why the saga is compensating, compensated or stuck; otherwise null. */
  readonly reason: string | null;
  /** Why the compensation began, while `reason` says why it is stuck. */
  readonly undoReason?: string | undefined;
  readonly startedAt: number;
  readonly endedAt: number | null;
  /** True once compensation has started. Determines whether a stuck saga resumes with compensations or with steps. */
  readonly undoing: boolean;
  readonly steps: Readonly<Record<string, StepRecord & StoredOutput>>;
  readonly events: readonly SagaEvent[];
  readonly audit: readonly SagaAudit[];
}

/** Once a saga has expired, its ID starts one with new keys. Until the barriers forget it too, the record deduplicates. */
export const DEFAULT_KEEP_MS: number = BARRIER_KEEP_MS;
/** Extra lease lifetime, so that a lease does not expire while a write that uses it is in flight. */
export const LEASE_MARGIN_MS = 60_000;

/** The history retains only this many of the most recent events. */
const MAX_EVENTS = 200;
const MAX_NOTE_LENGTH = 400;

export function withEvent(record: SagaRecord, event: SagaEvent): SagaRecord {
  const { note } = event;
  const truncated =
    note !== undefined && note.length > MAX_NOTE_LENGTH ? { ...event, note: note.slice(0, MAX_NOTE_LENGTH) } : event;
  return { ...record, events: [...record.events, truncated].slice(-MAX_EVENTS) };
}

/** Returns the record with which a saga continues after an operator's repair. */
export function resumed({ undoReason, ...record }: SagaRecord): SagaRecord {
  if (!record.undoing) return { ...record, state: "running", reason: null };
  return { ...record, state: "compensating", reason: undoReason ?? record.reason };
}

/** Returns true if the saga is running or compensating, rather than finished or stuck. */
export function isInProgress({ state }: SagaRecord): boolean {
  return state === "running" || state === "compensating";
}

export function hasChunks({ steps }: SagaRecord): boolean {
  return Object.values(steps).some(({ chunks }) => chunks !== undefined);
}

/** The keys of one saga. */
export interface SagaKeySet {
  readonly record: ByteString;
  readonly active: ByteString;
  readonly forward: ByteString;
  readonly owner: ByteString;
  readonly cancel: ByteString;
  readonly hasChunks: ByteString;
  readonly stuck: ByteString;
  /** The prefix of its chunks. */
  readonly chunks: ByteString;
}

export class SagaKeys {
  readonly type: string;
  readonly #prefix: ByteString;

  /** @throws QuorateError `INVALID_ARGUMENT` */
  constructor(type: string, kind = "saga") {
    this.type = type;
    this.#prefix = namePrefix(kind, type);
  }

  get records(): ByteString {
    return `${this.#prefix}r/`;
  }
  get definitions(): ByteString {
    return `${this.#prefix}d/`;
  }
  get stuck(): ByteString {
    return `${this.#prefix}s/`;
  }
  get live(): ByteString {
    return `${this.#prefix}l/`;
  }

  /** @throws QuorateError `INVALID_ARGUMENT` */
  of(id: string): SagaKeySet {
    const part = keyPart(id, "a saga's id");
    const live = `${this.live}${part}`;
    return {
      record: `${this.records}${part}`,
      active: `${live}/a`,
      forward: `${live}/f`,
      owner: `${live}/o`,
      cancel: `${live}/c`,
      hasChunks: `${live}/x`,
      stuck: `${this.stuck}${part}`,
      chunks: `${this.#prefix}v/${part}/`,
    };
  }

  /**
   * Splits a key under the `live` prefix into the saga ID and its one-letter suffix (see the key layout above).
   */
  parsed(key: ByteString): { readonly id: string; readonly letter: string } {
    const [part = "", letter = ""] = key.slice(this.live.length).split("/");
    return { id: textOfPart(part), letter };
  }

  /** Extracts the saga ID from a key under `records` or `stuck`. */
  idOf(key: ByteString): string {
    return textOfPart(key.slice(this.records.length));
  }
}

export function encodeRecord(record: SagaRecord): ByteString {
  return byteStringOfText(JSON.stringify(record));
}

/** @throws QuorateError `MALFORMED` */
export function decodeRecord(key: ByteString, value: ByteString): SagaRecord {
  // Releases 0.4 to 0.10 store the events of an unfinished saga with `uniqueKeys` as `history`.
  const { history, ...rest } = (decodeJson(key, value) ?? {}) as Partial<SagaRecord> & { history?: SagaEvent[] };
  const record = history === undefined ? rest : { ...rest, events: history };
  if (typeof record.state !== "string" || typeof record.steps !== "object" || !Array.isArray(record.events)) {
    throw malformed(`the saga at ${key}`);
  }
  return record as SagaRecord;
}
