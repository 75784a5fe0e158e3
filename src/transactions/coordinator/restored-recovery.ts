/**
 * Recovers the transactions of the store that this one was restored from (`restored-log.ts`). It applies the outcomes that
 * are recorded, and never presumes an abort. Other branches stay in doubt, and are listed in the store for operators.
 */

import { comparison, deleteOp, putOp, rangeRequest } from "../../client/kv/requests.ts";
import { isThreePhase, KV, transactionName } from "../names.ts";
import type { Participant, TransactionName } from "../participant.ts";
import type { Outcome } from "../protocol/machine.ts";
import { decodeRecord, recordedOutcome, type ThreePhaseRecord } from "../protocol/three-phase/record.ts";
import type { RecentCommits } from "./recent-commits.ts";
import { encodeRecord, outcomeKey, outcomeRecordOf, type SlotRecord, slotRecordOf } from "./records.ts";
import type { RecoveryContext } from "./recovery-context.ts";
import { type RestoredLog, type RestoredSlot, restoredBranchKey } from "./restored-log.ts";

const CALL = { timeoutMs: 10_000 };

interface Totals {
  committed: number;
  aborted: number;
  readonly errors: unknown[];
}

/** Serves one recovery pass. Its methods add their errors to the totals. */
export class RestoredRecovery {
  readonly #context: RecoveryContext;
  readonly #log: RestoredLog;
  readonly #commits: RecentCommits;
  readonly #totals: Totals;

  constructor(context: RecoveryContext, log: RestoredLog, commits: RecentCommits, totals: Totals) {
    this.#context = context;
    this.#log = log;
    this.#commits = commits;
    this.#totals = totals;
  }

  /** Commits a slot's decision in the registered participants. A slot without a decision gets an expiring lease. */
  async recoverSlot({ realm, slot, kv }: RestoredSlot): Promise<void> {
    const { participants, store, outcomeLog } = this.#context;
    await this.#reportingErrors(async () => {
      const record = slotRecordOf(kv);
      const { decision } = record.durable;
      const replace = (next: SlotRecord): Promise<boolean> =>
        this.#put(kv.key, kv.modRevision, encodeRecord({ ...next, owner: null }), next.durable.decision === null);
      if (decision === null) {
        if (kv.lease === 0n) await replace(record);
        return;
      }
      const name = transactionName({ realm, slot, epoch: decision.epoch });
      const waiting = new Set(decision.participants);
      const commit = async (participant: Participant<object> | undefined): Promise<void> => {
        if (participant === undefined) return;
        await participant.commit(name, CALL);
        waiting.delete(participant.name);
        this.#totals.committed += 1;
      };
      await Promise.all(decision.participants.map((at) => this.#reportingErrors(() => commit(participants.get(at)))));
      if (waiting.size === decision.participants.length) return;
      const rest = waiting.size === 0 ? null : { ...decision, participants: [...waiting] };
      if (!(await replace({ ...record, durable: { ...record.durable, decision: rest } })) || rest !== null) return;
      const [at, votes] = [store.clock.wallClock(), record.about?.votes ?? {}];
      outcomeLog.add({ name, outcome: "committed", at, by: "recovery", votes, tookMs: null, note: "" });
      this.#context.ended(name, "committed");
    });
  }

  /** Finishes or lists a prepared branch. Returns false if it is not the original's, and so is left to the caller. */
  async recoverBranch(participant: Participant<object>, name: TransactionName): Promise<boolean> {
    if (!this.#log.isInherited(name) && !this.#log.isCommitted(name)) return false;
    await this.#reportingErrors(async () => {
      if (isThreePhase(name) && !(await hasLostVoter(participant, name))) return;
      const outcome = await this.#outcomeOf(name);
      const isListed = this.#log.branches.some(
        (other) => other.name === name && other.participant === participant.name,
      );
      const key = restoredBranchKey(name, participant.name);
      if (outcome === null) {
        if (participant.name !== KV && !isListed) await this.#put(key, 0, "", true);
        return;
      }
      await (outcome === "committed" ? participant.commit(name, CALL) : participant.abort(name, CALL));
      this.#totals[outcome] += 1;
      this.#context.ended(name, outcome);
      if (isListed) await this.#delete(key);
    });
    return true;
  }

  /** Stops listing the participant's branches that have ended by other means. */
  async forgetEnded({ name: at }: Participant<object>, inDoubt: readonly TransactionName[]): Promise<void> {
    for (const { name, participant } of this.#log.branches)
      if (participant === at && !inDoubt.includes(name)) await this.#delete(restoredBranchKey(name, at));
  }

  async #outcomeOf(name: TransactionName): Promise<Outcome | null> {
    const { participants, store } = this.#context;
    if (this.#log.isCommitted(name) || (await this.#commits.has(name))) return "committed";
    for (const participant of isThreePhase(name) ? participants.values() : []) {
      // A participant that is unreachable must not keep an operator's decision from the others.
      const record = await recordAt(participant, name).catch(() => null);
      const outcome = record === null ? null : recordedOutcome(record);
      if (outcome !== null) return outcome;
    }
    const [kv] = (await store.range(rangeRequest(outcomeKey(name)))).kvs;
    return kv === undefined ? null : outcomeRecordOf(kv).outcome;
  }

  async #put(key: string, modRevision: number, value: string, expires: boolean): Promise<boolean> {
    const { store, slots } = this.#context;
    const retention = slots.aborts.inDoubt;
    try {
      const success = [putOp(key, value, expires ? await retention.lease() : 0n)];
      return (await store.txn({ compare: [comparison(key, { modRevision })], success, failure: [] })).succeeded;
    } catch (error) {
      retention.dropLeaseIfMissing(error);
      throw error;
    }
  }

  async #delete(key: string): Promise<void> {
    await this.#context.store.txn({ compare: [], success: [deleteOp(key)], failure: [] });
  }

  async #reportingErrors(work: () => Promise<void>): Promise<void> {
    await work().catch((error: unknown) => void this.#totals.errors.push(error));
  }
}

/**
 * Whether the original store takes part in a three-phase transaction. Its copy may have forgotten what it has voted, so
 * it never votes. The participants of any other three-phase transaction decide it without the store.
 */
async function hasLostVoter(foundAt: Participant<object>, name: TransactionName): Promise<boolean> {
  return foundAt.name === KV || (await recordAt(foundAt, name))?.participants.includes(KV) === true;
}

async function recordAt({ records }: Participant<object>, name: TransactionName): Promise<ThreePhaseRecord | null> {
  const text = (await records?.read(name, CALL)) ?? null;
  return text === null ? null : decodeRecord(text);
}
