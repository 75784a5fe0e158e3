/**
 * Operator tools for two-phase transactions: listing, inspection and manual resolution.
 *
 * Manual resolution is for rare cases: a branch is in doubt and no process that knows its participant will return, or
 * the store was restored from a backup that predates the decision. An operator's decision is written once
 * (`txn/outcome/`) and may not contradict the recorded state. Processes that have registered the participants apply it.
 */

import { Backoff } from "../../client/connection/backoff.ts";
import type { CallOptions, Store } from "../../client/connection/store.ts";
import { hasCode, OperationContext } from "../../client/context/operation-context.ts";
import { plain } from "../../client/kv/codec.ts";
import { entries } from "../../client/kv/pages.ts";
import { comparison, getOp, isAbsent, prefixRange, putOp, rangeAt, rangeRequest } from "../../client/kv/requests.ts";
import { invalidArgument, type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { byteString } from "../../shared/wire/byte-string.ts";
import type { ByteString, KeyValue, LeaseId, RequestOp } from "../../shared/wire/kv.ts";
import { contradiction, notFound, notPrepared } from "../errors.ts";
import { isThreePhase, parseTransactionName, realmOf } from "../names.ts";
import type { TransactionName } from "../participant.ts";
import type { Outcome } from "../protocol/machine.ts";
import { BRANCHES } from "../store/layout.ts";
import { IN_DOUBT_RETENTION_MS } from "./abort-log.ts";
import type { CoordinatorId } from "./coordinator-id.ts";
import {
  AUDIT,
  type AuditEntry,
  auditEntriesOf,
  auditKeyAt,
  encodeRecord,
  type OutcomeRecord,
  OWNERS,
  outcomeKey,
  outcomeRecordOf,
  ownerKey,
  REALM_KEY,
  SLOTS,
  type SlotRecord,
  slotKey,
  slotRecordOf,
} from "./records.ts";
import { RESTORED, RestoredLog, restoredRealmKey, restoredSlotKey } from "./restored-log.ts";
import { emptyView, ownViews, restoredViews, type TransactionView } from "./views.ts";

export type { TransactionState, TransactionView } from "./views.ts";

/** Options of `Transactions.resolve`. */
export interface ResolveOptions extends CallOptions {
  /** A reason to record with the decision. */
  readonly note?: string;
  /**
   * Participants that the operator has checked or repaired manually. A commit needs neither their vote nor their
   * response.
   */
  readonly without?: readonly string[];
}

export const RESOLVE: Spec<ResolveOptions> = { ...is.CALL, note: is.string, without: is.arrayOf(is.text) };

interface Resolution {
  readonly note: string;
  readonly without: readonly string[];
  readonly lease: LeaseId;
  /** True if no outcome was recorded when this attempt began. */
  readonly isNew: boolean;
}

/** Where the coordinator's log has a transaction. */
interface LogPosition {
  readonly key: ByteString;
  readonly epoch: number;
  /** True if the log is that of the store which this one was restored from. */
  readonly isRestored: boolean;
}

/** How long an operator's decision is kept. */
const RETENTION_SECONDS = IN_DOUBT_RETENTION_MS / 1_000;
const MAX_ATTEMPTS = 5;
const LOOKUP_MS = 2_000;
/** Number of audit keys read per request. Each key holds up to 500 entries. */
const AUDIT_PAGE_SIZE = 50;

export class Operations {
  readonly #store: Store;
  readonly #realm: CoordinatorId;

  constructor(store: Store, realm: CoordinatorId) {
    this.#store = store;
    this.#realm = realm;
  }

  /** Lists the slow and in-doubt transactions, oldest first. */
  async list(call?: CallOptions): Promise<readonly TransactionView[]> {
    const [id = [], slots = [], owners = [], branches = [], restored = []] = await this.#readRanges(
      [
        getOp(REALM_KEY),
        getPrefixOp(SLOTS),
        getPrefixOp(OWNERS, true),
        getPrefixOp(BRANCHES, true),
        getPrefixOp(RESTORED),
      ],
      call,
    );
    const realm = this.#realm.from(id);
    const views = [
      ...(realm === null ? [] : ownViews(realm, slots, owners, branches)),
      ...restoredViews(new RestoredLog(restored, realm), branches),
    ];
    return views.sort(oldestFirst);
  }

  /**
   * Whether these methods apply to the transaction. For a three-phase one they do only if a restore has left it in doubt.
   * Never rejects, because the others can be resolved while the cluster is down.
   */
  async covers(name: TransactionName, { signal }: CallOptions = {}): Promise<boolean> {
    if (!isThreePhase(name)) return true;
    const call = { timeoutMs: LOOKUP_MS, ...(signal && { signal }) };
    try {
      if ((await this.#realm.read(call)) === realmOf(name)) return false;
      return (await this.list(call)).some((view) => view.name === name);
    } catch {
      return false;
    }
  }

  /**
   * Returns one transaction, including a finished one while its records are retained.
   * @throws QuorateError `TRANSACTION_NOT_FOUND`
   */
  async show(name: TransactionName, call?: CallOptions): Promise<TransactionView> {
    const position = await this.#locate(name, call);
    const listed = (await this.list(call)).find((view) => view.name === name);
    const finished = await this.#finishedView(name, position, call);
    if (finished === null && listed === undefined) throw notFound(name);
    if (finished === null || listed === undefined) return finished ?? listed ?? emptyView(name);
    // The outcome is decided, but some participants have not applied it yet.
    const { state, waiting, owner, ownerLives, at } = listed;
    return { ...finished, state: state === "committing" ? state : finished.state, at, waiting, owner, ownerLives };
  }

  /** Returns the transaction's view from the audit log alone, or null if the log has no entry for it. */
  async fromAudit(name: TransactionName, call: CallOptions): Promise<TransactionView | null> {
    const audited = await this.#auditEntries(name, call);
    const entry = conclusiveEntry(audited) ?? audited.at(-1);
    return entry === undefined ? null : auditView(entry);
  }

  /** Builds a view from the recorded outcome. Returns null if there is no record of one. */
  async #finishedView(
    name: TransactionName,
    position: LogPosition,
    call: CallOptions | undefined,
  ): Promise<TransactionView | null> {
    const [outcomes = [], slots = []] = await this.#readRanges([getOp(outcomeKey(name)), getOp(position.key)], call);
    const audited = await this.#auditEntries(name, call);
    const known = conclusiveEntry(audited);
    const record = slots[0] === undefined ? null : slotRecordOf(slots[0]);
    const isDecided = record !== null && isCommitted(record, position);
    // Use an audit entry with an unknown outcome only if neither the slot nor an outcome record has the actual outcome.
    const entry = known ?? (isDecided || outcomes.length > 0 ? undefined : audited.at(-1));
    if (entry !== undefined) return auditView(entry);
    if (outcomes[0] !== undefined) {
      const { outcome, at, by, note } = outcomeRecordOf(outcomes[0]);
      return { ...emptyView(name), state: outcome, at, by, note };
    }
    return isDecided ? { ...emptyView(name), state: "committed", by: "coordinator" } : null;
  }

  /**
   * Returns the transaction's audit entries. Reads page by page, because a busy hour's log may not fit in one response
   * or in memory.
   */
  async #auditEntries(name: TransactionName, call: CallOptions | undefined): Promise<readonly AuditEntry[]> {
    const found: AuditEntry[] = [];
    const reading = { prefix: "", codec: plain };
    for await (const entry of entries(this.#store, prefixRange(AUDIT), reading, {
      ...call,
      pageSize: AUDIT_PAGE_SIZE,
    })) {
      // A substring search is cheaper than parsing every value as JSON.
      if (!entry.text().includes(name)) continue;
      const kv = { key: byteString(entry.keyBytes), value: byteString(entry.bytes()) };
      found.push(...auditEntriesOf(kv).filter((item) => item.name === name));
    }
    return found;
  }

  /**
   * Records the outcome of a transaction that its coordinator will not decide. Repeating a decision is safe.
   * @throws QuorateError `CONTRADICTION` if a different outcome is recorded, or a commit lacks a yes vote;
   *   `INVALID_ARGUMENT` if the coordinator is still running, or a single participant decides the outcome
   */
  async resolve(name: TransactionName, outcome: Outcome, options: ResolveOptions = {}): Promise<TransactionView> {
    const { note = "", without = [], ...call } = options;
    const position = await this.#locate(name, call);
    using ctx = new OperationContext(this.#store.clock, call);
    const backoff = new Backoff(this.#store.random);
    let lease: LeaseId | null = null;
    let unknownOutcomeError: unknown = null;
    for (let attempt = 1; ; attempt++) {
      try {
        const recorded = await this.#recordedOutcome(name, ctx.callOptions());
        if (recorded !== null && recorded !== outcome) throw contradiction(name, recorded);
        lease ??= (await this.#store.grantLease(RETENTION_SECONDS, 0n, ctx.callOptions())).id;
        if (
          await this.#write(
            name,
            position,
            outcome,
            { note, without, lease, isNew: recorded === null },
            ctx.callOptions(),
          )
        ) {
          return await this.show(name, ctx.callOptions());
        }
      } catch (error) {
        if (hasCode(error, "CONTRADICTION")) throw error;
        // The write is conditional, so it can be retried. If a retry fails, report the earlier unknown outcome, because
        // that write may have been applied.
        if (!hasCode(error, "OUTCOME_UNKNOWN")) throw unknownOutcomeError ?? error;
        unknownOutcomeError = error;
      }
      if (attempt === MAX_ATTEMPTS)
        throw (
          unknownOutcomeError ??
          invalidArgument(`${name} is being decided by another process: check its state again shortly`)
        );
      await ctx.sleep(backoff.next()).catch((error: unknown) => Promise.reject(unknownOutcomeError ?? error));
    }
  }

  /** Returns the recorded outcome, or null if none is known. */
  async #recordedOutcome(name: TransactionName, call: CallOptions): Promise<Outcome | null> {
    try {
      const { state } = await this.show(name, call);
      if (state === "committing" || state === "committed") return "committed";
      return state === "aborted" ? "aborted" : null;
    } catch (error) {
      if (hasCode(error, "TRANSACTION_NOT_FOUND")) return null;
      throw error;
    }
  }

  /**
   * Writes the operator's decision. Returns false if a concurrent write prevented that, in which case the caller must
   * retry.
   */
  async #write(
    name: TransactionName,
    position: LogPosition,
    outcome: Outcome,
    { note, without, lease, isNew }: Resolution,
    call: CallOptions,
  ): Promise<boolean> {
    const { key } = position;
    const [[kv] = [], owners = []] = await this.#readRanges([getOp(key), getPrefixOp(OWNERS, true)], call);
    const record = kv === undefined ? null : slotRecordOf(kv);
    const isDecided = record !== null && isCommitted(record, position);
    if (isDecided && outcome === "aborted") throw contradiction(name, "committed");
    const isOwnerAlive =
      !position.isRestored &&
      record !== null &&
      record.owner !== null &&
      owners.some((item) => item.key === ownerKey(record.owner ?? ""));
    if (!isDecided && isOwnerAlive && (outcome === "committed" || record.about?.epoch !== position.epoch)) {
      throw invalidArgument(
        `the coordinator of ${name} is still running (session ${record.owner}): wait for its decision, or stop that process first`,
      );
    }
    if (!isDecided && record?.about?.epoch === position.epoch && Object.keys(record.about.votes).length === 1) {
      throw invalidArgument(`${name} has one participant, which decides the outcome: check that participant`);
    }
    if (isNew && !isDecided && record !== null && outcome === "committed")
      checkCommittable(name, position, record, without);
    const at = this.#store.clock.wallClock();
    const outcomeRecord: OutcomeRecord = { outcome, at, by: "operator", note };
    const votes = record?.about?.votes ?? {};
    const entry: AuditEntry = { name, outcome, at, by: "operator", votes, tookMs: null, note };
    const after = record === null ? null : slotAfterResolution(record, position, isDecided, without);
    const { succeeded } = await this.#store.txn(
      {
        compare: [
          comparison(key, { modRevision: kv?.modRevision ?? 0 }),
          ...(isDecided ? [] : [isAbsent(outcomeKey(name))]),
        ],
        success: [
          ...(isDecided ? [] : [putOp(outcomeKey(name), encodeRecord(outcomeRecord), lease)]),
          ...(after === null ? [] : [putOp(key, encodeRecord(after), after.durable.decision === null ? lease : 0n)]),
          putOp(`${auditKeyAt(at)}-operator-${name}`, encodeRecord([entry]), lease),
        ],
        failure: [],
      },
      call,
    );
    if (succeeded || isDecided) return succeeded;
    // The write also fails if the same decision is already recorded, which counts as success.
    return (await this.#recordedOutcome(name, call)) === outcome;
  }

  async #locate(name: TransactionName, call: CallOptions | undefined): Promise<LogPosition> {
    const realm = realmOf(name);
    if (realm === null)
      throw invalidArgument(`${JSON.stringify(name)} is not a transaction name: see \`quorate txn list\``);
    // A three-phase transaction has no slot, so its key is one that never exists.
    const { slot, epoch } = parseTransactionName(name) ?? { slot: "", epoch: 0 };
    const [id = [], original = []] = await this.#readRanges([getOp(REALM_KEY), getOp(restoredRealmKey(realm))], call);
    if (this.#realm.from(id) === realm) return { key: slotKey(slot), epoch, isRestored: false };
    if (original.length > 0) return { key: restoredSlotKey(realm, slot), epoch, isRestored: true };
    throw invalidArgument(`${name} is coordinated by another cluster: connect to it`);
  }

  async #readRanges(
    ranges: readonly RequestOp[],
    call: CallOptions | undefined,
  ): Promise<readonly (readonly KeyValue[])[]> {
    const { responses } = await this.#store.txn({ compare: [], success: ranges, failure: [] }, call);
    return ranges.map((_range, index) => rangeAt(responses, index).kvs);
  }
}

function getPrefixOp(prefix: ByteString, keysOnly = false): RequestOp {
  const { key, rangeEnd } = prefixRange(prefix);
  return { type: "range", request: rangeRequest(key, { rangeEnd, keysOnly }) };
}

export function oldestFirst(a: TransactionView, b: TransactionView): number {
  return (a.at ?? 0) - (b.at ?? 0);
}

/**
 * Returns the most authoritative entry: an operator's, or else the last one with a known outcome. A commit is final, so
 * an abort of the same transaction means that a branch reappeared after a failover, and was rolled back.
 */
function conclusiveEntry(audited: readonly AuditEntry[]): AuditEntry | undefined {
  const commit = audited.findLast(({ outcome }) => outcome === "committed");
  if (commit !== undefined && audited.some(({ outcome }) => outcome === "aborted")) {
    return { ...commit, note: "a branch was rolled back after the commit: check each participant's data" };
  }
  return audited.findLast(({ by }) => by === "operator") ?? audited.findLast(({ outcome }) => outcome !== "unknown");
}

function auditView({ name, outcome, at, votes, by, note }: AuditEntry): TransactionView {
  return { ...emptyView(name), state: outcome, at, votes, by, note };
}

function isCommitted({ durable, committed }: SlotRecord, { epoch }: LogPosition): boolean {
  return durable.decision?.epoch === epoch || committed === epoch;
}

/** Refuses a manual commit if the slot shows that a participant may have rolled back without an abort being recorded. */
function checkCommittable(
  name: TransactionName,
  { epoch }: LogPosition,
  { about, committed }: SlotRecord,
  without: readonly string[],
): void {
  // A slot starts its next transaction only after an abort or a completed commit, so any remaining branch belongs to an
  // aborted transaction.
  if (Math.max(committed, about?.epoch ?? 0) > epoch) throw contradiction(name, "ended by its coordinator");
  if (about?.epoch !== epoch) return;
  const missing = Object.entries(about.votes)
    .filter(([participant, vote]) => vote === "no" || (vote === "none" && !without.includes(participant)))
    .map(([participant]) => participant);
  if (missing.length > 0) throw notPrepared(name, missing);
}

/**
 * Returns the slot record after an operator's decision, without an owner so that the coordinator cannot write to it
 * again. Returns null if the record needs no change.
 */
function slotAfterResolution(
  record: SlotRecord,
  { epoch }: LogPosition,
  isDecided: boolean,
  without: readonly string[],
): SlotRecord | null {
  const { decision } = record.durable;
  if (!isDecided) return record.owner === null ? null : { ...record, owner: null };
  if (decision?.epoch !== epoch || without.length === 0) return null;
  const participants = decision.participants.filter((item) => !without.includes(item));
  const remaining = participants.length === 0 ? null : { ...decision, participants };
  const about = remaining === null ? null : record.about;
  return { ...record, owner: null, about, durable: { ...record.durable, decision: remaining } };
}
