/** An entity's stored form: a line of JSON, followed by the encoded state. */
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { mismatch } from "./errors.ts";

const FORMAT = 1;
/** How far the time of a record may be ahead of a clock, and still replace it. */
export const MAX_SKEW_MS = 60_000;

export interface Alarm {
  readonly name: string;
  /** Empty if the alarm was set without one. */
  readonly id: string;
  /** In Unix milliseconds. */
  readonly at: number;
  /** Encoded like the state. */
  readonly args: string;
  /** Why a worker could not run it. That worker's task is retried, so the alarm needs no other wake-up. */
  readonly failure?: string;
}

export interface EntityRecord {
  /** The time of the last change, in Unix milliseconds. */
  readonly now: number;
  /** The sorted paths of the fields that some `initial()` has supplied; see `fields.ts`. */
  readonly fields: readonly string[];
  /** The earliest is first, and those with equal times are in the order in which they were set. */
  readonly alarms: readonly Alarm[];
  /** The times of the wake-up tasks that have not run. */
  readonly wakes: readonly number[];
  /** The stamp of the last message sent. It orders the messages, whatever the clocks of their senders. */
  readonly sent: number;
  readonly state: string;
}

export const NONE: readonly never[] = [];

export function encodeRecord({ now, fields, alarms, wakes, sent, state }: EntityRecord): string {
  const head = {
    format: FORMAT,
    now,
    fields: fields.length > 0 ? fields : undefined,
    alarms: alarms.length > 0 ? alarms : undefined,
    wakes: wakes.length > 0 ? wakes : undefined,
    sent: sent > 0 ? sent : undefined,
  };
  return `${JSON.stringify(head)}\n${state}`;
}

/** @throws QuorateError `MISMATCH` for a later format, `MALFORMED` */
export function decodeRecord(text: string, subject: string): EntityRecord {
  const end = text.indexOf("\n");
  const head = parseHead(end < 0 ? text : text.slice(0, end));
  const { format, now, fields = NONE, alarms = NONE, wakes = NONE, sent = 0 } = head;
  if (typeof format === "number" && format > FORMAT) {
    const versions = `its record has format version ${format}, but this client supports version ${FORMAT}`;
    throw mismatch(subject, `${versions}: upgrade quorate in this process`);
  }
  const hasLists = Array.isArray(fields) && Array.isArray(alarms) && Array.isArray(wakes);
  if (end < 0 || format !== FORMAT || typeof now !== "number" || typeof sent !== "number" || !hasLists) {
    const remedy = "check for other writers of its key, or erase() it";
    throw new QuorateError("MALFORMED", GrpcStatus.dataLoss, `${subject}: its record has an unknown format: ${remedy}`);
  }
  return { now, fields, alarms, wakes, sent, state: text.slice(end + 1) };
}

function parseHead(line: string): Partial<EntityRecord> & { readonly format?: unknown } {
  try {
    return Object(JSON.parse(line));
  } catch {
    return {};
  }
}

/**
 * Returns the time that methods see. Small differences between clocks must not make it go back, but one call from a wrong
 * clock must not keep the entity in the future.
 */
export function timeOf(record: EntityRecord | null, wallClock: number): number {
  const now = Math.floor(wallClock);
  return record !== null && record.now > now && record.now <= now + MAX_SKEW_MS ? record.now : now;
}
