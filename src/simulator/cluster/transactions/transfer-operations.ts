/** Workload operations that atomically transfer amounts between accounts on several participants. */

import { hasCode } from "../../../client/context/operation-context.ts";
import { assert, GrpcStatus, QuorateError } from "../../../errors.ts";
import type { TransactionKvOptions } from "../../../transactions/store/transaction-kv.ts";
import type { TransactionPlan } from "../plan/transaction-plan.ts";
import type { BackgroundJob, ClientContext, Operation } from "../recipes/client-context.ts";
import { OTHER_STORE, STORE } from "./history.ts";
import { type Accounts, Participants } from "./participants.ts";
import type { OpenTransfer } from "./recorder.ts";

/** One step of a transfer: a read, and optionally an update of one account. */
interface Move {
  readonly participant: string;
  /** The accounts to read. Only the first may be written. */
  readonly accounts: readonly string[];
  /** The amount to add to the first account, or null if the move only reads. */
  readonly delta: number | null;
}

const MAX_EXTRA_MOVES = 4;
const MAX_AMOUNT = 100;
/** The fraction of reads that scan all accounts of a participant. */
const SCAN_PROBABILITY = 0.2;
const MAX_LOCK_WAIT_MS = 1_000;

export const registerParticipants: BackgroundJob = async (ctx) => void participantsOf(ctx);

export const useTransfers: Operation = async (ctx) => {
  const { random, shared } = ctx;
  const { atOnce, crossing } = planOf(ctx);
  const count = shared.faultsEnded ? 1 : 1 + random.below(atOnce);
  const batch = Array.from({ length: count }, () =>
    !shared.faultsEnded && random.bernoulli(crossing)
      ? startTogether(ctx, drawWriteSkew(ctx))
      : [transfer(ctx, drawMoves(ctx, participantsOf(ctx).names))],
  );
  const results = await Promise.allSettled(batch.flat());
  for (const result of results) if (result.status === "rejected") throw result.reason;
};

/**
 * Starts transactions that wait for each other before they prepare, so that their votes interleave. A transaction that
 * uses pessimistic locking does not wait.
 */
function startTogether(ctx: ClientContext, group: readonly (readonly Move[])[]): Promise<void>[] {
  const members = group.map((moves) => ({ moves, ready: Promise.withResolvers<void>() }));
  const allReady = Promise.all(members.map(({ ready }) => ready.promise));
  return members.map(({ moves, ready }) =>
    transfer(ctx, moves, async () => {
      ready.resolve();
      await allReady;
    }).finally(ready.resolve),
  );
}

async function transfer(
  ctx: ClientContext,
  moves: readonly Move[],
  beforePrepare?: () => Promise<void>,
): Promise<void> {
  const { incarnation, random, shared } = ctx;
  const { transactions: recorder } = shared;
  const { attempts, timeoutMs, pessimistic, failing, threePhase } = planOf(ctx);
  const protocol = threePhase !== undefined && random.bernoulli(threePhase.share) ? "3pc" : "2pc";
  const participants = participantsOf(ctx);
  const locking: TransactionKvOptions = random.bernoulli(pessimistic)
    ? { locking: "pessimistic", lockTimeoutMs: random.between(1, MAX_LOCK_WAIT_MS) }
    : {};
  const fails = !shared.faultsEnded && random.bernoulli(failing);
  let last: OpenTransfer | null = null;
  const recordOutcome = (outcome: OpenTransfer["reported"]): void => {
    if (last !== null) recorder.reported(last, outcome);
  };
  try {
    await ctx.quorate.transaction(
      async (tx) => {
        // The callback is retried only after the previous attempt was aborted.
        recordOutcome("aborted");
        const attempt = recorder.begin(incarnation, tx.name);
        last = attempt;
        for (const move of moves) await applyMove(move, participants.of(tx, move.participant, locking), attempt);
        if (fails) throw new QuorateError("REFUSED", GrpcStatus.aborted, "injected user failure");
        // A transaction with pessimistic locks must not wait here, because the others may be blocked on its locks.
        if (locking.locking !== "pessimistic") await beforePrepare?.();
      },
      { protocol, attempts, timeoutMs, signal: ctx.stopping },
    );
  } catch (error) {
    const isAborted = hasCode(error, "TRANSACTION_ABORTED");
    if (!isAborted && !hasCode(error, "OUTCOME_UNKNOWN"))
      throw new Error(`unexpected transaction error: ${String(error)}`, { cause: error });
    recordOutcome(isAborted ? "aborted" : "unknown");
    throw error;
  }
  recordOutcome("committed");
}

async function applyMove(
  { participant, accounts, delta }: Move,
  handle: Accounts,
  transfer: OpenTransfer,
): Promise<void> {
  const { name, reads, writes } = transfer;
  const found = await handle.get(accounts);
  for (const account of accounts) reads.push({ participant, account, by: found.get(account)?.by ?? null });
  const [account = ""] = accounts;
  if (delta === null) return;
  const balance = { n: (found.get(account)?.n ?? 0) + delta, by: name };
  writes.push({ participant, account, balance });
  await handle.put(account, balance);
}

/**
 * Generates two concurrent transactions, each of which writes an account that the other reads. Only read locks prevent
 * both from committing. They often get a dedicated account, because a conflict with a third transaction would hide the
 * anomaly.
 */
function drawWriteSkew({ random, shared }: ClientContext): readonly (readonly Move[])[] {
  const accounts = [random.bernoulli(0.3) ? "0" : `pair${shared.nextNumber("write skew")}`];
  const half = (read: string, written: string): readonly Move[] => [
    { participant: read, accounts, delta: null },
    { participant: written, accounts, delta: 0 },
  ];
  return [half(STORE, OTHER_STORE), half(OTHER_STORE, STORE)];
}

/** Returns random moves, no two of which write the same account. The amounts sum to zero. */
function drawMoves(ctx: ClientContext, names: readonly string[]): readonly Move[] {
  const { random } = ctx;
  const { accounts, mostPlaces, threePhase } = planOf(ctx);
  const withStores = threePhase === undefined || random.bernoulli(threePhase.withStores);
  const chosen = names.filter((name) => withStores || (name !== STORE && name !== OTHER_STORE));
  const minParticipants = threePhase === undefined ? 1 : 2;
  const count = minParticipants + random.below(mostPlaces - minParticipants + 1);
  while (chosen.length > count) chosen.splice(random.below(chosen.length), 1);
  const found = new Map<string, Move>();
  for (let left = chosen.length + random.below(MAX_EXTRA_MOVES); left > 0; left--) {
    const participant = chosen[left % chosen.length] as string;
    const first = random.below(accounts);
    // Scan less often in three-phase runs. Otherwise conflicts would abort most transactions before the phases under
    // test.
    const read = random.bernoulli(threePhase === undefined ? SCAN_PROBABILITY : SCAN_PROBABILITY / 10) ? accounts : 1;
    const delta = random.bernoulli(0.3) ? null : 1 + random.below(MAX_AMOUNT);
    const all = Array.from({ length: read }, (_, at) => String((first + at) % accounts));
    found.set(`${participant} ${first}`, { participant, accounts: all, delta });
  }
  const moves = [...found.values()];
  const writes = moves.filter(({ delta }) => delta !== null);
  const sum = writes.slice(1).reduce((all, { delta }) => all + (delta ?? 0), 0);
  return moves.map((move) => (move === writes[0] ? { ...move, delta: -sum } : move));
}

function planOf({ shared }: ClientContext): TransactionPlan {
  const { transactions } = shared.plan;
  assert(transactions !== null, "the plan includes transfers but has no transaction settings");
  return transactions;
}

function participantsOf(ctx: ClientContext): Participants {
  return ctx.cached("participants", () => new Participants(ctx));
}
