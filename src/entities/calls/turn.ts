/**
 * Takes some waiting calls of one key to their outcomes.
 *
 *     cached record ──────┐
 *                         ▼                    writes              succeeded
 *     read ──────────▶ snapshot ──▶ draft ─────────────▶ commit ─────────────▶ replies
 *      ▲                  ▲           │                    │ failed
 *      │                  └───────────┼────────────────────┘ (its failure branch reads the snapshot)
 *      │  locked, claimed, or cached  │ writes nothing, and was read after the calls arrived
 *      └──────────────────────────────┴──────────────────────────────────────▶ replies
 *
 * So every reply, also an error, rests on a write that has compared the record, or on a read that began after the call.
 */
import type { Backoff } from "../../client/connection/backoff.ts";
import { clusterGeneration } from "../../client/connection/cluster-change.ts";
import { type Caller, WithdrawnError } from "../../client/context/caller.ts";
import { hasCode, type OperationContext } from "../../client/context/operation-context.ts";
import { rangeAt } from "../../client/kv/requests.ts";
import { DEFAULT_ATTEMPTS, locked, retryBackoff } from "../../client/kv/unlocked-write.ts";
import type { WriteResult } from "../../client/session/txn-batcher.ts";
import type { ObservedCall, WaitReason } from "../../client/telemetry/entity-calls.ts";
import { assert } from "../../errors.ts";
import { logOf } from "../../shared/arguments/warning.ts";
import type { ByteString } from "../../shared/wire/kv.ts";
import { fenced } from "../../work/checks/errors.ts";
import { describeEntity } from "../core/errors.ts";
import { Claim } from "../store/claim.ts";
import { isOutage, isTransient, storeError } from "../store/read.ts";
import type { Cached, RecordCache } from "../store/record-cache.ts";
import type { TypeMarks } from "../store/shared-reads.ts";
import {
  assumedSnapshot,
  refuseIfSpread,
  type Snapshot,
  type Stored,
  snapshotOf,
  snapshotReads,
} from "../store/snapshot.ts";
import type { EntityTypeContext } from "../type-context.ts";
import { type Call, callIdOf, type Outcome, type Reply, type Request } from "./call.ts";
import { commit } from "./commit.ts";
import { Draft } from "./draft.ts";
import { taskClaimReads, taskClaimsOf, withLostClaims } from "./task-claims.ts";

const CLAIM_AFTER_CONFLICTS = 2;
const MIN_PAUSE_AFTER_ERROR_MS = 20;
const WARN_AFTER_MS = 30_000;

export interface WaitingCall extends Call, ObservedCall {
  readonly ctx: OperationContext;
  readonly resolve: (reply: Reply) => void;
  readonly reject: (error: unknown) => void;
  /** Its `id` is set when `pendingId` resolves. */
  request: Request;
  /** Set while its call ID needs a read. Later calls wait for it. It never rejects. */
  pendingId: Promise<void> | undefined;
  /** Whether a write that includes it may have been applied. */
  isSent: boolean;
}

/** What a client remembers between turns, by the keys of records. */
export interface TurnMemory {
  readonly cache: RecordCache;
  /** The records with a write whose outcome has stayed unknown. The next call writes, so that the old write cannot follow it. */
  readonly doubted: Set<ByteString>;
}

export class Turn implements Caller {
  readonly #type: EntityTypeContext;
  readonly #key: string;
  readonly #stateKey: ByteString;
  readonly #memory: TurnMemory;
  readonly #claim: Claim;
  readonly #cached: Cached | undefined;
  readonly #receiptKeys: readonly ByteString[];
  readonly #startedAt: number;
  /** Those whose callers still wait. */
  #calls: readonly WaitingCall[];
  /** How many calls a write may have. It falls when the store refuses one, because a single call may be the cause. */
  #limit = Number.POSITIVE_INFINITY;
  #snapshot: Snapshot | undefined;
  /** Whether the snapshot was read after the calls arrived, and is not from the cache. */
  #isFresh = false;
  #marks: TypeMarks | undefined;
  /** The cluster generation to which the snapshot belongs. */
  #generation: number;
  #conflicts = 0;
  /** How long the last write took that ended in a conflict. */
  #lostWriteMs = 0;
  #blocks = 0;
  #backoff: Backoff | undefined;

  /**
   * @param type that of one of the calls. All have the same name and codec.
   * @param isNext whether a turn of the key has just ended, so that the cache is probably current even if others write the key
   */
  constructor(
    type: EntityTypeContext,
    key: string,
    calls: readonly WaitingCall[],
    memory: TurnMemory,
    isNext: boolean,
  ) {
    this.#type = type;
    this.#key = key;
    this.#stateKey = type.state.keys.state(key);
    this.#memory = memory;
    this.#claim = new Claim(type.state, key);
    this.#calls = calls;
    this.#receiptKeys = [...new Set(calls.flatMap((call) => callIdOf(call)?.key ?? []))];
    this.#startedAt = type.store.clock.now();
    this.#generation = clusterGeneration(type.store);
    this.#cached = memory.cache.take(this.#stateKey);
    if (this.#cached?.generation === this.#generation && (isNext || !this.#cached.isShared))
      this.#snapshot = assumedSnapshot(this.#cached);
  }

  /** A revision of a restored cluster can belong to another record, so a change of the cluster stops the write too. */
  get hasGivenUp(): boolean {
    return this.#calls.some(({ ctx }) => ctx.isDone) || clusterGeneration(this.#type.store) !== this.#generation;
  }

  throwIfGivenUp(): void {
    if (this.hasGivenUp) throw new WithdrawnError();
  }

  /** Settles calls, and returns those that must wait for the next turn. It never rejects. */
  async run(): Promise<readonly WaitingCall[]> {
    try {
      for (;;) {
        this.#calls = this.#calls.filter(({ ctx }) => !ctx.isDone);
        if (this.#calls.length === 0) return [];
        const remaining = await this.#attempt().catch((error: unknown) => this.#recover(error));
        if (remaining !== null) return remaining;
      }
    } finally {
      this.#claim.release();
    }
  }

  /** Returns the calls that remain, or null to try again. */
  async #attempt(): Promise<readonly WaitingCall[] | null> {
    const snapshot = (this.#snapshot ??= await this.#read());
    if (snapshot.lock?.isWrite) return await this.#waitForLock(snapshot);
    const draft = new Draft(this.#type, this.#key, snapshot.record?.value, true);
    const outcomes: Outcome[] = [];
    for (const call of this.#calls) {
      if (outcomes.length === this.#limit) break;
      const id = callIdOf(call);
      const outcome = await draft.apply(call, id && snapshot.receipts.get(id.key));
      if (outcome === null) break;
      if ("error" in outcome && isOutage(this.#type.state, outcome.error)) throw outcome.error;
      outcomes.push(outcome);
    }
    const isDoubted = snapshot.record !== undefined && this.#memory.doubted.has(this.#stateKey);
    if (!draft.hasWrites && !isDoubted) {
      if (!this.#isFresh && !isUnchanged(snapshot, (this.#snapshot = await this.#read()))) return null;
      return this.#reply(snapshot.record, draft, outcomes);
    }
    if (snapshot.lock !== undefined) return await this.#waitForLock(snapshot);
    const pauseMs = this.#claim.pauseFor(snapshot.claim, this.#lostWriteMs);
    if (pauseMs > 0) return await this.#readAgainAfter(pauseMs, "claim");
    if (this.#marks !== undefined) this.#type.checkMarks(this.#marks);
    let value: ByteString | null | undefined = isDoubted ? snapshot.record?.value : undefined;
    if (draft.isChanged) value = await draft.finish();
    return await this.#save(snapshot, draft, value, outcomes);
  }

  async #read(): Promise<Snapshot> {
    const hasAllLocks = this.#conflicts + this.#blocks > 0;
    this.#generation = clusterGeneration(this.#type.store);
    const found = await this.#type.state.reads.read(
      snapshotReads(this.#stateKey, this.#claim.key, this.#receiptKeys, hasAllLocks),
    );
    const snapshot = snapshotOf(this.#stateKey, this.#receiptKeys.length, found.kvs, found.revision);
    [this.#marks, this.#isFresh] = [found, true];
    if (snapshot.record === undefined) refuseIfSpread(found, describeEntity(this.#type.name, this.#key));
    return snapshot;
  }

  async #save(
    snapshot: Snapshot,
    draft: Draft,
    value: ByteString | null | undefined,
    outcomes: readonly Outcome[],
  ): Promise<readonly WaitingCall[] | null> {
    const [stateKey, claimKey, receiptKeys] = [this.#stateKey, this.#claim.key, this.#receiptKeys];
    const reads = snapshotReads(stateKey, claimKey, receiptKeys, true);
    const claims = this.#conflicts >= CLAIM_AFTER_CONFLICTS && snapshot.claim === undefined;
    const sent = this.#calls.slice(0, outcomes.length);
    const taskClaims = taskClaimsOf(sent);
    const failure = [...reads, ...taskClaimReads(taskClaims)];
    if (claims) failure.push(await this.#claim.takeOp());
    const markSent = (isSent: boolean): void => {
      for (const call of sent) call.isSent = isSent;
    };
    const preparing = this.#type.beforeWrite();
    if (preparing !== undefined) await preparing;
    const { clock } = this.#type.store;
    const sentAt = clock.now();
    let written: WriteResult;
    try {
      const write = { stateKey, claimKey, snapshot, receiptKeys, taskClaims, draft, value, failure };
      written = await commit(this.#type, write, this, () => markSent(true));
    } catch (error) {
      return this.#afterFailedWrite(error, sent, markSent);
    }
    if (written.succeeded) {
      this.#claim.forget();
      this.#type.state.telemetry.noteWrite(Math.max(1, sent.length), draft.lateness);
      this.#type.services.overdue.afterWrite(this.#type.name, draft);
      if (value === undefined) return this.#reply(snapshot.record, draft, outcomes);
      this.#memory.doubted.delete(stateKey);
      return this.#reply(value === null ? undefined : { value, modRevision: written.revision }, draft, outcomes);
    }
    markSent(false);
    const lost = written.responses === null ? [] : withLostClaims(sent, written.responses.slice(reads.length));
    if (lost.length > 0) this.#rejectFenced(lost);
    this.#lostWriteMs = clock.now() - sentAt;
    this.#afterConflict(written, reads.length, claims);
    return null;
  }

  #afterFailedWrite(
    error: unknown,
    sent: readonly WaitingCall[],
    markSent: (isSent: boolean) => void,
  ): readonly WaitingCall[] | null {
    if (hasCode(error, "OUTCOME_UNKNOWN")) {
      this.#memory.doubted.add(this.#stateKey);
      for (const call of sent) call.reject(error);
      return this.#calls.slice(sent.length);
    }
    markSent(false);
    if (error instanceof WithdrawnError || isTransient(this.#type.state, error) || !this.#isFresh) throw error;
    if (sent.length > 1) {
      this.#limit = sent.length >> 1;
      return null;
    }
    this.#reject(this.#calls.slice(0, 1), error);
    return this.#calls.slice(1);
  }

  #rejectFenced(lost: readonly WaitingCall[]): void {
    this.#reject(lost, fenced("its task"));
    this.#calls = this.#calls.filter((call) => !lost.includes(call));
  }

  #afterConflict({ responses, revision }: WriteResult, readCount: number, hasClaimed: boolean): void {
    this.#conflicts += 1;
    this.#type.state.telemetry.noteConflict(this.#calls);
    this.#snapshot = undefined;
    this.#warnIfContended();
    if (responses === null) return;
    const kvs = Array.from({ length: readCount }, (_, at) => rangeAt(responses, at).kvs);
    const snapshot = snapshotOf(this.#stateKey, this.#receiptKeys.length, kvs, revision);
    // Only a read shows what an absence means.
    if (snapshot.record === undefined) return;
    // The reads came before the claim's put.
    const isOwn = hasClaimed && snapshot.claim === undefined;
    this.#snapshot = isOwn ? { ...snapshot, claim: this.#claim.takenAt(revision) } : snapshot;
    this.#isFresh = true;
  }

  async #waitForLock({ lock }: Snapshot): Promise<readonly WaitingCall[] | null> {
    assert(lock !== undefined, "a call waits for no lock");
    if (++this.#blocks < DEFAULT_ATTEMPTS) return await this.#readAgainAfter(this.#nextBackoffMs(), "transaction");
    this.#reject(this.#calls, locked(lock, { isDenied: false }));
    return [];
  }

  async #recover(error: unknown): Promise<readonly WaitingCall[] | null> {
    if (isTransient(this.#type.state, error))
      return await this.#readAgainAfter(MIN_PAUSE_AFTER_ERROR_MS + this.#nextBackoffMs(), "store");
    // An error that follows from the cache must be confirmed like any other reply.
    if (error instanceof WithdrawnError || (!this.#isFresh && this.#snapshot !== undefined)) {
      this.#snapshot = undefined;
      return null;
    }
    this.#reject(this.#calls, error);
    return [];
  }

  #reply(record: Stored | undefined, draft: Draft, outcomes: readonly Outcome[]): readonly WaitingCall[] {
    assert(outcomes.length > 0 || draft.hasWrites, "a turn has made no progress");
    if (record !== undefined) {
      const seen = this.#snapshot?.record?.modRevision;
      const isShared = this.#cached !== undefined && this.#cached.modRevision !== seen;
      const { value, modRevision } = record;
      this.#memory.cache.set(this.#stateKey, { value, modRevision, generation: this.#generation, isShared });
    }
    for (const [at, outcome] of outcomes.entries()) {
      if ("error" in outcome) this.#calls[at]?.reject(outcome.error);
      else this.#calls[at]?.resolve(outcome);
    }
    const remaining = this.#calls.slice(outcomes.length);
    for (const call of remaining) call.repeatedAlarms += draft.repeatedAlarms;
    return remaining;
  }

  #reject(calls: readonly WaitingCall[], error: unknown): void {
    for (const { ctx, reject } of calls) reject(storeError(this.#type.state, ctx.what, error));
  }

  #nextBackoffMs(): number {
    return (this.#backoff ??= retryBackoff(this.#type.store)).next();
  }

  #readAgainAfter(ms: number, reason: WaitReason): Promise<null> {
    this.#type.state.telemetry.notePause(this.#calls, reason, ms);
    this.#snapshot = undefined;
    this.#warnIfContended();
    return new Promise((resolve) => this.#type.store.clock.after(ms, () => resolve(null), true));
  }

  #warnIfContended(): void {
    const { store, name } = this.#type;
    // The client reports an outage itself.
    if (store.clock.now() - this.#startedAt < WARN_AFTER_MS || store.state.is !== "connected") return;
    if (this.#conflicts === 0 && !this.#claim.hasWaited) return;
    const problem = `its calls have waited for other clients' writes for ${WARN_AFTER_MS / 1_000} s`;
    const message = `${describeEntity(name, this.#key)}: ${problem}: spread the load over more keys`;
    logOf(store.clock).warnOnce(message, "QUORATE_ENTITY_CONTENDED", name);
  }
}

/** Whether a draft that writes nothing is also right for the newer snapshot. */
function isUnchanged(assumed: Snapshot, found: Snapshot): boolean {
  const isSame =
    found.record?.modRevision === assumed.record?.modRevision && found.record?.value === assumed.record?.value;
  return isSame && found.receipts.size === 0 && found.lock?.isWrite !== true;
}
