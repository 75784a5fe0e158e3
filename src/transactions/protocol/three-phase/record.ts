/**
 * The participant's side of three-phase commit: its durable record, and how each request changes it. Participants only
 * store the record. The requesting process applies `nextRecord` with compare-and-set.
 */

import type { Outcome } from "../machine.ts";

/** A coordinator must stop processing replies this long after `createdAt`. */
export const COORDINATOR_LIMIT_MS = 3_600_000;
/** Recovery may delete records this long after `createdAt`. The margin over the coordinator's limit covers clock skew. */
export const RECORD_RETENTION_MS: number = 24 * COORDINATOR_LIMIT_MS;
/** The round that the coordinator leads without an election. */
export const FIRST_ROUND = 1;

const STATES = ["prepared", "preCommitted", "preAborted", "committed", "aborted", "fenced"] as const;

/**
 * `prepared` is the initial state, written while the branch prepares. `fenced` takes the place of a missing record, so
 * that the coordinator can no longer create it.
 */
export type RecordState = (typeof STATES)[number];

/** The part of a record that never changes. */
export interface RecordHeader {
  /** The names of all participants. Empty if the record was created by a recovery that did not know them. */
  readonly participants: readonly string[];
  /** The transaction's creation time, in wall-clock milliseconds. It is no earlier than the start of voting. */
  readonly createdAt: number;
}

/** What one participant stores about one transaction. */
export interface ThreePhaseRecord extends RecordHeader {
  readonly state: RecordState;
  /** The highest round seen. Attempts of lower rounds are rejected. */
  readonly lastElected: number;
  /** The ID of the run that this participant elected in round `lastElected`, or null. */
  readonly electedBy: string | null;
  /** The round of the last accepted pre-commit or pre-abort, or 0. */
  readonly lastAttempt: number;
}

/** An idempotent change to a record. `attempt` is a pre-commit or a pre-abort. */
export type RecordRequest =
  | { readonly type: "create"; readonly header: RecordHeader }
  | { readonly type: "elect"; readonly header: RecordHeader; readonly round: number; readonly by: string }
  | { readonly type: "attempt"; readonly header: RecordHeader; readonly round: number; readonly outcome: Outcome }
  | { readonly type: "decide"; readonly outcome: Outcome };

/** Returns the record after a request. Returns the same object if nothing has to be written. */
export function nextRecord(record: ThreePhaseRecord | null, request: RecordRequest): ThreePhaseRecord | null {
  if (record === null) return firstRecord(request);
  if (request.type === "create" || recordedOutcome(record) !== null) return record;
  if (request.type === "decide") return { ...record, state: request.outcome };
  if (record.state === "fenced") return record;
  const { round } = request;
  if (request.type === "elect") {
    return round > record.lastElected ? { ...record, lastElected: round, electedBy: request.by } : record;
  }
  if (round < record.lastElected || round === record.lastAttempt) return record;
  const state = request.outcome === "committed" ? "preCommitted" : "preAborted";
  return { ...record, state, lastElected: round, electedBy: null, lastAttempt: round };
}

function firstRecord(request: RecordRequest): ThreePhaseRecord | null {
  // The coordinator's pre-commit can arrive after the record was deleted, and must not recreate it.
  if (request.type === "decide" || (request.type === "attempt" && request.round === FIRST_ROUND)) return null;
  const state = request.type === "create" ? "prepared" : "fenced";
  return { ...request.header, state, lastElected: FIRST_ROUND, electedBy: null, lastAttempt: 0 };
}

/** Returns the transaction's final outcome, or null if the record has none. */
export function recordedOutcome({ state }: ThreePhaseRecord): Outcome | null {
  return state === "committed" || state === "aborted" ? state : null;
}

/** Encodes a record. Equal records produce equal text, which compare-and-set relies on. */
export function encodeRecord(record: ThreePhaseRecord): string {
  const { participants, createdAt, state, lastElected, electedBy, lastAttempt } = record;
  return JSON.stringify({ participants, createdAt, state, lastElected, electedBy, lastAttempt });
}

/**
 * Decodes a record, or returns null for text that `encodeRecord` did not produce. Callers must not treat that null as a
 * missing record.
 */
export function decodeRecord(text: string): ThreePhaseRecord | null {
  let record: ThreePhaseRecord | null;
  try {
    record = JSON.parse(text) as ThreePhaseRecord | null;
  } catch {
    return null;
  }
  if (record === null) return null;
  const isValid =
    Array.isArray(record.participants) &&
    record.participants.every((name) => typeof name === "string") &&
    Number.isFinite(record.createdAt) &&
    STATES.includes(record.state) &&
    Number.isSafeInteger(record.lastElected) &&
    Number.isSafeInteger(record.lastAttempt) &&
    (record.electedBy === null || typeof record.electedBy === "string");
  return isValid && encodeRecord(record) === text ? record : null;
}
