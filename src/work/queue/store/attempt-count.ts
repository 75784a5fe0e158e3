/**
 * The attempt count of a queue message, stored at `a/<msg>`. `../../handlers/starts.ts` describes when it is written.
 *
 *     absent   not claimed yet, or released with nothing to remember
 *     "0"      first claim, prefetched: its handler may have started
 *     "01"     first claim, counted because a handler was free
 *     "N"      N attempts have started
 *     "N."     like "N", after a takeover of "0": one more run may have crashed without being counted
 *     "N.0"    N attempts count; a later run was handed back or snoozed
 *     "0…N.0"  like "N.0", for a part of a split batch (`../../handlers/batches/batch-limit.ts`)
 *
 * Earlier releases also wrote "+1" for "0.0", and an empty value if the key's version is the count.
 */

import { deleteOp, getOp, isAbsent, putOp, rangeAt, rangeRequest } from "../../../client/kv/requests.ts";
import type { TxnBatcher, WriteResult } from "../../../client/session/txn-batcher.ts";
import type { ByteString, KeyValue, RequestOp } from "../../../shared/wire/kv.ts";
import { batchLimitOf, NO_BATCH_LIMIT, withBatchLimit } from "../../handlers/batches/batch-limit.ts";
import type { Isolation } from "./last-attempts.ts";

export const PREFETCHED = "0";
const COUNTED_BY_CLAIM = "01";
const UNCOUNTED_FIRST_RUN = "+1";

type StoredCount = Pick<KeyValue, "version" | "value" | "modRevision">;

/** What a claim found at the attempts key, and what it did. */
export interface ClaimedCount {
  /** Null for a first claim. Any other claim leaves the key unchanged. */
  readonly prior: StoredCount | null;
  /** Whether a first claim counts the attempt. */
  readonly startsAtOnce: boolean;
}

/** The limits of one message that affect how its attempts are recorded. */
export interface AttemptRules {
  /** The number of the last attempt, whether the consumer or its caller enforces the limit. */
  readonly lastAttempt: number;
  /** Whether the first start has a deadline, so that later claims must know if it has happened. */
  readonly hasStartDeadline: boolean;
  /** Whether the count must exist after any run, even one that was not counted and wrote nothing. */
  readonly remembersRuns?: boolean;
  /** Set if the message is a task. */
  readonly taskId?: string;
}

/** Returns the operation with which a first claim writes the count. The key must be absent. */
export function firstCountOp(key: ByteString, startsAtOnce: boolean): RequestOp {
  return putOp(key, startsAtOnce ? COUNTED_BY_CLAIM : PREFETCHED);
}

/** Returns the operation that gives a message its attempts again, apart from `used`, and remembers that it has run. */
export function resetCountOp(key: ByteString, used = 0): RequestOp {
  return putOp(key, `${used}.0`);
}

/** Returns the operation with which a claim writes a message's first count, or reads the existing one. */
export function claimCountOp(key: ByteString, startsAtOnce: boolean): RequestOp {
  const success = [firstCountOp(key, startsAtOnce)];
  return { type: "txn", request: { compare: [isAbsent(key)], success, failure: [getOp(key)] } };
}

/** Returns the count that the `claimCountOp` at `opIndex` of a write found, or null if there was none. */
export async function readPriorCount(
  batcher: Pick<TxnBatcher, "read">,
  key: ByteString,
  { responses, revision }: WriteResult,
  opIndex: number,
): Promise<StoredCount | null> {
  const response = responses?.[opIndex];
  if (response?.type === "txn") {
    return response.result.succeeded ? null : (rangeAt(response.result.responses, 0).kvs[0] ?? null);
  }
  const [kv] = await batcher.read(rangeRequest(key));
  return kv === undefined || kv.createRevision === revision ? null : kv;
}

/** Returns the attempt count that an attempts key stores, or 0 if the key does not exist. */
export function attemptCountOf(kv: Pick<KeyValue, "version" | "value"> | null | undefined): number {
  if (kv === null || kv === undefined || kv.value === UNCOUNTED_FIRST_RUN) return 0;
  return kv.value === "" ? kv.version : Number(kv.value);
}

/**
 * Returns the slot that a suspect's next attempt needs (`last-attempts.ts`), or null if it has no attempt left. A run that
 * may be uncounted is included, because it has cost the messages beside it an attempt.
 * @param hasSteps a step that succeeds renews a task's attempts, so any attempt beyond the limit may be its last
 */
export function isolationOf(prior: StoredCount | null, lastAttempt: number, hasSteps: boolean): Isolation | null {
  const counted = attemptCountOf(prior);
  if (lastAttempt === 1) return "shared";
  if (counted >= lastAttempt && !hasSteps) return null;
  return counted + (mayHideRun(prior) ? 1 : 0) >= lastAttempt - 1 ? "exclusive" : "shared";
}

/** A retry after a delay enqueues the message again, so it is not mistaken for a crash. */
export function mayHaveCrashed(prior: StoredCount | null, enqueuedAt: number): boolean {
  return prior !== null && !wasHandedBack(prior) && prior.modRevision >= enqueuedAt;
}

function mayHideRun(prior: StoredCount | null): boolean {
  return prior !== null && (prior.value === PREFETCHED || prior.value.endsWith("."));
}

export function wasHandedBack({ value }: Pick<KeyValue, "value">): boolean {
  return value === UNCOUNTED_FIRST_RUN || value.endsWith(".0");
}

/** Tracks whether one attempt has started and is counted, and provides the writes that change its count. */
export class AttemptCount {
  /** Attempt number, starting at 1. */
  readonly attempt: number;
  /** Whether a handler is known to have run for this message, even if that run was not counted. */
  readonly hasRunBefore: boolean;
  readonly needsStartWrite: boolean;
  /** Whether the store counts this attempt. */
  isCounted: boolean;
  hasStarted = false;
  /** Whether this attempt may have written something, such as a checkpoint. */
  hasWritten = false;
  /** See `Batchable`. */
  batchLimit: number;
  readonly #key: ByteString;
  readonly #prior: StoredCount | null;
  readonly #rules: AttemptRules;

  constructor(key: ByteString, { prior, startsAtOnce }: ClaimedCount, rules: AttemptRules) {
    this.#key = key;
    this.#prior = prior;
    this.#rules = rules;
    const alwaysWritesStart = rules.lastAttempt === 1 || rules.hasStartDeadline;
    // The claim could not know these rules. Its count is void if the start write never replaced it.
    const before = alwaysWritesStart && prior?.value === COUNTED_BY_CLAIM ? 0 : attemptCountOf(prior);
    this.attempt = before + 1;
    this.hasRunBefore = before > 0 || (prior !== null && wasHandedBack(prior));
    this.batchLimit = prior !== null && wasHandedBack(prior) ? batchLimitOf(prior.value) : NO_BATCH_LIMIT;
    this.needsStartWrite = alwaysWritesStart || prior !== null;
    this.isCounted = startsAtOnce && !this.needsStartWrite;
  }

  /** Whether the start write must not share a transaction: this is the only attempt, or the first after a crash. */
  get startsAlone(): boolean {
    return this.#rules.lastAttempt === 1 || (this.#prior !== null && !this.hasRunBefore);
  }

  isSuspect(enqueuedAt: number): boolean {
    return mayHaveCrashed(this.#prior, enqueuedAt);
  }

  /** The revision at which the count was last written before the claim, or 0 if it did not exist. */
  get priorRevision(): number {
    return this.#prior?.modRevision ?? 0;
  }

  get taskId(): string | undefined {
    return this.#rules.taskId;
  }

  get isLast(): boolean {
    return this.attempt >= this.#rules.lastAttempt;
  }

  /** Returns the writes that count this attempt, unless it is already counted. */
  countOps(): readonly RequestOp[] {
    return this.isCounted ? [] : [putOp(this.#key, `${this.attempt}${mayHideRun(this.#prior) ? "." : ""}`)];
  }

  /** Returns the writes that leave this attempt uncounted. */
  uncountOps(): readonly RequestOp[] {
    if (!this.hasStarted) return this.#prior === null ? [deleteOp(this.#key)] : [];
    if (this.attempt > 1 || this.batchLimit !== NO_BATCH_LIMIT)
      return [putOp(this.#key, withBatchLimit(`${this.attempt - 1}.0`, this.batchLimit))];
    const { hasStartDeadline, remembersRuns = false } = this.#rules;
    const isForgettable = this.#prior === null && !this.hasWritten && !hasStartDeadline && !remembersRuns;
    return [isForgettable ? deleteOp(this.#key) : putOp(this.#key, "0.0")];
  }
}
