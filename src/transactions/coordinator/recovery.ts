/**
 * Two-phase commit recovery. Finishes the transactions that other processes, or an earlier incarnation of this one,
 * left in doubt.
 *
 * Invariant (docs/internals/transactions.md): a transaction is committed if and only if its slot's record contains the
 * commit decision. Only the session that owns the slot can write that decision. The protocol relies on these rules:
 *
 * 1. A decision write depends on the lease of the owner's session (`client/session/exactly-once-writer.ts`). The owner
 *    key is attached to the same lease, so no decision can be stored after that key is gone.
 * 2. A takeover is a write that checks that the owner key is gone and that the slot is unchanged since it was read.
 *    Later writes by the former owner fail, because they compare the slot's revision.
 * 3. After a takeover the slot's record is final. Its decision is applied, and every other unfinished transaction of
 *    the slot is aborted.
 * 4. A decision is removed only after every participant that voted yes has applied it. A prepared branch whose epoch is
 *    not in its slot's record therefore belongs to an aborted transaction, unless the slot's owner is alive. In that
 *    case only the owner knows the outcome. A failover can undo an applied commit, so recovery checks the audit log
 *    before it aborts (`recent-commits.ts`).
 *
 * These rules hold only for this store's own coordinator ID. `restored-recovery.ts` handles the IDs of its originals.
 *
 * Several processes may run recovery concurrently and repeatedly, because every write is conditional and participants
 * commit and abort idempotently.
 */

import { Backoff } from "../../client/connection/backoff.ts";
import { isResponseLost, noSpaceOf } from "../../client/connection/no-space.ts";
import type { CallOptions } from "../../client/connection/store.ts";
import { hasCode, isRetryable } from "../../client/context/operation-context.ts";
import { getPrefixOp, readNamed } from "../../client/kv/multi-read.ts";
import { comparison, getOp, isAbsent, prefixRange, putOp, rangeRequest } from "../../client/kv/requests.ts";
import type { Scheduled } from "../../environment.ts";
import { MAX_DEFERRAL_MS } from "../../shared/arguments/times.ts";
import { outsideTrace } from "../../shared/tracing/context.ts";
import type { KeyValue } from "../../shared/wire/kv.ts";
import { leaseOfSlot, type NameParts, parseTransactionName, transactionName } from "../names.ts";
import type { Participant, TransactionName } from "../participant.ts";
import type { Epoch, Outcome } from "../protocol/machine.ts";
import { RecoveryFailures } from "../recovery-failures.ts";
import { RecentCommits } from "./recent-commits.ts";
import { encodeRecord, OWNERS, ownerKey, REALM_KEY, SLOTS, type SlotRecord, slotKey, slotRecordOf } from "./records.ts";
import type { RecoveryContext } from "./recovery-context.ts";
import { RESTORED, RestoredLog } from "./restored-log.ts";
import { RestoredRecovery } from "./restored-recovery.ts";
import { machineOf } from "./two-phase-run.ts";

/** The result of one recovery pass. */
export interface Recovered {
  /** Number of coordinator log slots recovered from processes that are no longer running. */
  readonly slots: number;
  /** Number of branches told to commit. `aborted` counts those told to abort. */
  readonly committed: number;
  readonly aborted: number;
  /** Errors that left recovery incomplete, if any. */
  readonly errors: readonly unknown[];
}

interface StoredSlot {
  readonly record: SlotRecord;
  readonly revision: number;
}

/** Timeout of one call to a participant, in ms. */
const CALL_TIMEOUT_MS = 10_000;

export class Recovery {
  readonly #context: RecoveryContext;
  readonly #sweepMs: number;
  readonly #failures: RecoveryFailures;
  readonly #stop = new AbortController();
  #timer: Scheduled | null = null;
  #currentPass: Promise<Recovered> | null = null;
  /** Maps each abandoned slot that needs no more work to its revision, so that passes skip it until its key expires. */
  readonly #finishedSlots = new Map<string, number>();
  #started = false;

  constructor(context: RecoveryContext, sweepMs: number) {
    this.#context = context;
    this.#sweepMs = sweepMs;
    this.#failures = new RecoveryFailures(context.store.clock, "two-phase");
  }

  /** Starts periodic recovery passes in the background. Later calls do nothing. */
  start(): void {
    if (this.#started) return;
    this.#started = true;
    this.#schedulePass(0);
    void outsideTrace(() => this.#watchOwners());
  }

  /** Runs one recovery pass. Concurrent callers share the pass that is in progress. */
  pass(): Promise<Recovered> {
    this.#currentPass ??= this.#pass().finally(() => {
      this.#currentPass = null;
    });
    return this.#currentPass;
  }

  async close(): Promise<void> {
    this.#stop.abort();
    this.#timer?.cancel();
    await this.#currentPass?.catch(() => undefined);
  }

  /**
   * Determines a transaction's outcome when the slot's owner does not know whether its decision was stored. Unless the
   * commit is recorded, abandons the slot so that a delayed decision cannot be stored later. Returns null if the slot's
   * record is gone.
   */
  async determineOutcome(parts: NameParts): Promise<Outcome | null> {
    return await this.#retry(async () => {
      const found = await this.#readSlot(parts.slot);
      if (found === null) return null;
      if (found.record.committed === parts.epoch) return "committed";
      const { record, revision } = found;
      // The caller is the owner, so it need not wait for its own session to expire.
      const isAbandoned =
        record.owner === null || (await this.#put(parts.slot, revision, null, { ...record, owner: null })) !== null;
      return isAbandoned ? await this.#presumeAbort(transactionName(parts)) : undefined;
    });
  }

  /** Aborts a transaction whose owner had not decided when it lost its session, unless an operator has decided to commit. */
  async abandon(parts: NameParts): Promise<Outcome> {
    return await this.#retry(() => this.#presumeAbort(transactionName(parts)));
  }

  /**
   * Retries `attempt` with backoff until it returns a value other than undefined. Rethrows errors that are not
   * transient.
   */
  async #retry<T>(attempt: () => Promise<T | undefined>): Promise<T> {
    const { store } = this.#context;
    const backoff = new Backoff(store.random, POLL_MS);
    for (let noSpaceErrors = 0; ;) {
      try {
        const found = await attempt();
        if (found !== undefined) return found;
      } catch (error) {
        // The writes are conditional, so after a lost response the next attempt can safely read the result.
        const isTransient = isRetryable(error) || isResponseLost(error) || hasCode(error, "TIMEOUT", "LEASE_NOT_FOUND");
        const mayFreeUp = noSpaceOf(error) !== null && ++noSpaceErrors < NO_SPACE_ATTEMPTS;
        if (store.state.is === "closed" || !(isTransient || mayFreeUp)) throw error;
      }
      await new Promise<void>((resolve) => void store.clock.after(backoff.next(), resolve, true));
    }
  }

  #schedulePass(delayMs: number, isIdle = false): void {
    this.#timer?.cancel();
    if (this.#stop.signal.aborted) return;
    const { clock } = this.#context.store;
    this.#timer = clock.after(delayMs, () => {
      void this.pass()
        .catch((error: unknown) => ({ errors: [error] }))
        .then(({ errors }) => {
          if (!this.#stop.signal.aborted) this.#failures.onPass(errors);
          this.#schedulePass(this.#jitter(this.#sweepMs), errors.length === 0);
        });
    });
    if (isIdle) this.#timer.deferrable?.({ unchangedMs: 0, withinMs: MAX_DEFERRAL_MS });
  }

  /** Randomizes a delay by ±50%, so that processes do not all run recovery at once. */
  #jitter(ms: number): number {
    return ms / 2 + (ms * this.#context.store.random.uint32()) / 2 ** 32;
  }

  /**
   * Schedules a pass whenever an owner key is deleted, which happens when a coordinator's lease ends. Periodic passes
   * cover missed events.
   */
  async #watchOwners(): Promise<void> {
    const { store } = this.#context;
    const { signal } = this.#stop;
    while (!signal.aborted && store.state.is !== "closed") {
      try {
        const { key, rangeEnd } = prefixRange(OWNERS);
        const request = { key, rangeEnd, startRevision: 0, prevKv: false, without: ["put" as const], progress: false };
        for await (const { events } of store.watch(request, { signal, background: true })) {
          if (events.length > 0) this.#schedulePass(this.#jitter(TAKEOVER_DELAY_MS));
        }
      } catch {
        // The watch is restarted after one sweep interval.
      }
      if (signal.aborted) return;
      await new Promise<void>((resolve) => void store.clock.after(this.#sweepMs, resolve));
    }
  }

  async #pass(): Promise<Recovered> {
    const totals = { slots: 0, committed: 0, aborted: 0, errors: [] as unknown[] };
    const { store, outcomeLog } = this.#context;
    const reads = {
      realm: getOp(REALM_KEY),
      owners: getPrefixOp(OWNERS, { keysOnly: true }),
      slots: getPrefixOp(SLOTS, { keysOnly: true }),
      restored: getPrefixOp(RESTORED),
    };
    const keys = await readNamed(store, reads, { signal: this.#stop.signal });
    const realm = this.#context.realm.from(keys.realm.kvs);
    // This store has never coordinated a transaction, so any in-doubt branch belongs to another cluster.
    if (realm === null && keys.restored.kvs.length === 0) return totals;
    await forEachConcurrently(this.#abandonedSlots(keys.owners.kvs, keys.slots.kvs), async (slot) => {
      if (realm === null) return;
      try {
        const found = await this.#readSlot(slot);
        if (found === null) return;
        if (isFinished(found.record)) this.#finishedSlots.set(slot, found.revision);
        else if ((await this.#recoverSlot(realm, slot, found, totals)) !== null) totals.slots += 1;
      } catch (error) {
        totals.errors.push(error);
      }
    });
    const commits = new RecentCommits(store, outcomeLog.unwritten, {});
    const log = new RestoredLog(keys.restored.kvs, realm);
    const restored = new RestoredRecovery(this.#context, log, commits, totals);
    await forEachConcurrently(log.slots, (slot) => restored.recoverSlot(slot));
    await Promise.all(
      [...this.#context.participants.values()].map(async (participant) => {
        try {
          const names = await participant.inDoubt({ timeoutMs: CALL_TIMEOUT_MS });
          await forEachConcurrently(names, async (name) => {
            if (this.#context.isInFlight(name) || (await restored.recoverBranch(participant, name))) return;
            await this.#recoverBranch(realm, participant, name, commits, totals);
          });
          await restored.forgetEnded(participant, names);
        } catch (error) {
          totals.errors.push(error);
        }
      }),
    );
    totals.errors.push(...(await this.#context.applyOutboxes()));
    return totals;
  }

  /** Lists the slots whose sessions have ended, except those known to need no more work. */
  #abandonedSlots(owners: readonly KeyValue[], stored: readonly KeyValue[]): readonly string[] {
    const alive = new Set(owners.map(({ key }) => key.slice(OWNERS.length)));
    const slots = new Map(stored.map(({ key, modRevision }) => [key.slice(SLOTS.length), modRevision]));
    for (const [slot, revision] of this.#finishedSlots)
      if (slots.get(slot) !== revision) this.#finishedSlots.delete(slot);
    return [...slots.keys()].filter((slot) => !alive.has(leaseOfSlot(slot)) && !this.#finishedSlots.has(slot));
  }

  async #readSlot(slot: string, call?: CallOptions): Promise<StoredSlot | null> {
    const { kvs } = await this.#context.store.range(rangeRequest(slotKey(slot)), call);
    return kvs[0] === undefined ? null : storedSlotOf(kvs[0]);
  }

  /**
   * Takes over a slot, which abandons any undecided transaction, and applies its commit decision in the participants
   * registered here. Returns null if the slot needs no work, none of its decision's participants is registered, or the
   * takeover fails.
   */
  async #recoverSlot(
    realm: string,
    slot: string,
    seen: StoredSlot,
    totals: { committed: number; errors: unknown[] },
  ): Promise<StoredSlot | null> {
    const { record } = seen;
    if (isFinished(record)) return null;
    const { decision } = record.durable;
    const known = participantsToCommit(record).filter((name) => this.#context.participants.has(name));
    if (decision !== null && known.length === 0) return null;
    const found = await this.#takeOver(slot, seen);
    if (found === null || decision === null) return found;
    const name = transactionName({ realm, slot, epoch: decision.epoch });
    const done: string[] = [];
    await Promise.all(
      known.map(async (item) => {
        try {
          await this.#context.participants.get(item)?.commit(name, { timeoutMs: CALL_TIMEOUT_MS });
          done.push(item);
          totals.committed += 1;
        } catch (error) {
          totals.errors.push(error);
        }
      }),
    );
    if (done.length > 0) await this.#recordAcknowledgements(slot, found, name, done);
    return found;
  }

  /**
   * Removes the participants in `done` from the slot's decision. When none remain, clears the decision and logs the
   * outcome.
   */
  async #recordAcknowledgements(
    slot: string,
    { record, revision }: StoredSlot,
    name: TransactionName,
    done: readonly string[],
  ): Promise<void> {
    const { decision } = record.durable;
    if (decision === null) return;
    const participants = decision.participants.filter((item) => !done.includes(item));
    const isComplete = participants.length === 0;
    const durable = isComplete
      ? MACHINE.fold(record.durable, { type: "ended", epoch: decision.epoch })
      : { ...record.durable, decision: { ...decision, participants } };
    const about = isComplete ? null : record.about;
    const after = await this.#put(slot, revision, null, { ...record, owner: null, about, durable });
    if (!isComplete || after === null) return;
    this.#context.outcomeLog.add({
      name,
      outcome: "committed",
      at: this.#context.store.clock.wallClock(),
      by: "recovery",
      votes: record.about?.votes ?? {},
      tookMs: null,
      note: "",
    });
    this.#context.ended(name, "committed");
  }

  /** Clears the slot's owner. Returns null if the owner is alive or the slot has changed since it was read. */
  async #takeOver(slot: string, { record, revision }: StoredSlot, call?: CallOptions): Promise<StoredSlot | null> {
    if (record.owner === null) return { record, revision };
    // Keep `about`, because manual resolution needs the votes of an undecided transaction.
    return await this.#put(slot, revision, record.owner, { ...record, owner: null }, call);
  }

  /**
   * Writes the slot's record if it is still at `revision` and the session `owner`, if given, has ended; otherwise
   * returns null. A record without a pending decision gets an expiring lease. It is retained only so that the former
   * owner or an operator can look up the transaction.
   */
  async #put(
    slot: string,
    revision: number,
    owner: string | null,
    record: SlotRecord,
    call?: CallOptions,
  ): Promise<StoredSlot | null> {
    const { store, slots } = this.#context;
    const outcomeLog = record.about === null ? this.#context.outcomeLog : slots.aborts.inDoubt;
    const key = slotKey(slot);
    const lease = record.durable.decision === null ? await outcomeLog.lease(call) : 0n;
    const request = {
      compare: [comparison(key, { modRevision: revision }), ...(owner === null ? [] : [isAbsent(ownerKey(owner))])],
      success: [putOp(key, encodeRecord(record), lease)],
      failure: [],
    };
    const { succeeded, header } = await store.txn(request, call).catch((error: unknown) => {
      outcomeLog.dropLeaseIfMissing(error);
      throw error;
    });
    return succeeded ? { record, revision: header.revision } : null;
  }

  /** Commits or aborts one prepared branch, if its outcome can be determined. */
  async #recoverBranch(
    realm: string | null,
    participant: Participant<object>,
    name: TransactionName,
    commits: RecentCommits,
    totals: { committed: number; aborted: number; errors: unknown[] },
  ): Promise<void> {
    const parts = parseTransactionName(name);
    if (parts === null || parts.realm !== realm || this.#context.isInFlight(name)) return;
    try {
      const outcome = await this.#outcomeOf(parts, participant, name, commits, totals);
      if (outcome === null) return;
      const call = { timeoutMs: CALL_TIMEOUT_MS };
      if (outcome === "committed") await participant.commit(name, call);
      else await participant.abort(name, call);
      totals[outcome] += 1;
      this.#context.ended(name, outcome);
    } catch (error) {
      totals.errors.push(error);
    }
  }

  /**
   * Returns the outcome of a prepared branch. Returns null if another process is responsible for the branch, or if the
   * branch is no longer prepared.
   */
  async #outcomeOf(
    parts: NameParts,
    participant: Participant<object>,
    name: TransactionName,
    commits: RecentCommits,
    totals: { committed: number; errors: unknown[] },
  ): Promise<Outcome | null> {
    const { slot, epoch } = parts;
    let found = await this.#readSlot(slot);
    const owner = found?.record.owner ?? null;
    const isOwn = owner !== null && this.#context.slots.owns(owner);
    if (found !== null && !isOwn && !isFinished(found.record)) {
      const finished = await this.#recoverSlot(parts.realm, slot, found, totals);
      if (finished === null && owner !== null) return null;
      found = finished ?? found;
    }
    // Since the branch was listed, it may have been committed and its slot reused or deleted.
    if ((await participant.status(name, { timeoutMs: CALL_TIMEOUT_MS })) !== "prepared") return null;
    if (found !== null && isCommitted(found.record, epoch)) return "committed";
    return (await commits.has(name)) ? "committed" : await this.#presumeAbort(name);
  }

  /**
   * Returns the recorded outcome, such as an operator's decision. If there is none, records an abort, so that an
   * operator cannot commit later.
   */
  async #presumeAbort(name: TransactionName): Promise<Outcome> {
    const { store, outcomeLog, slots } = this.#context;
    const at = store.clock.wallClock();
    const earlier = await slots.aborts.record(name, "recovery");
    if (earlier !== null) return earlier;
    outcomeLog.add({
      name,
      outcome: "aborted",
      at,
      by: "recovery",
      votes: {},
      tookMs: null,
      note: "given up by its process",
    });
    return "aborted";
  }
}

const MACHINE = machineOf(1);

/**
 * Maximum number of slots or branches recovered concurrently. Each may take a database connection that the application
 * also needs.
 */
const CONCURRENCY = 5;

/** Initial backoff between the attempts of `#retry`, in ms. */
const POLL_MS = 200;
/**
 * The maximum number of attempts that `#retry` makes while the store is out of space. They take about seven seconds in
 * total, after which the transaction's outcome is reported as unknown.
 */
const NO_SPACE_ATTEMPTS = 12;
/** Average delay between the deletion of an owner key and the next recovery pass, in ms. */
const TAKEOVER_DELAY_MS = 200;

export async function forEachConcurrently<T>(items: readonly T[], work: (item: T) => Promise<void>): Promise<void> {
  const remaining = items.values();
  const runWorker = async (): Promise<void> => {
    for (const item of remaining) await work(item);
  };
  await Promise.all(Array.from({ length: CONCURRENCY }, runWorker));
}

/** Returns true if the slot is abandoned and has no decision left to apply. */
function isFinished({ owner, durable }: SlotRecord): boolean {
  return owner === null && durable.decision === null;
}

function storedSlotOf(kv: KeyValue): StoredSlot {
  return { record: slotRecordOf(kv), revision: kv.modRevision };
}

/** Returns the participants to which the state machine sends a commit after it recovers from the record. */
function participantsToCommit({ durable }: SlotRecord): readonly string[] {
  const { effects } = MACHINE.recover(durable, 0);
  return effects.flatMap((effect) => (effect.type === "send" && effect.message.type === "commit" ? [effect.to] : []));
}

function isCommitted({ durable, committed }: SlotRecord, epoch: Epoch): boolean {
  return durable.decision?.epoch === epoch || committed === epoch;
}
