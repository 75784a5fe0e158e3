/** Programs that move something between accounts in several places, all together or not at all. */

import { hasCode } from "../../../client/context/operation-context.ts";
import type { TransactionKvOptions } from "../../../client/transactions/store/transaction-kv.ts";
import { assert, GrpcStatus, QuorateError } from "../../../errors.ts";
import type { TransactionPlan } from "../plan/transaction-plan.ts";
import type { Role, Use, User } from "../recipes/client-context.ts";
import { OTHER_STORE, STORE } from "./history.ts";
import { type Accounts, Places } from "./participants.ts";
import type { OpenTransfer } from "./recorder.ts";

/** What a transfer does with one account. */
interface Move {
  readonly place: string;
  /** The first of those that it reads. */
  readonly accounts: readonly string[];
  /** What is added to the first one; null: it is only read. */
  readonly by: number | null;
}

const MOST_MOVES = 4;
const MOST_MOVED = 100;
/** The share of reads that look at all accounts of a place. */
const LOOKS_AT_ALL = 0.2;
const LONGEST_LOCK_WAIT_MS = 1_000;

export const lookAfterPlaces: Role = async (user) => void placesOf(user);

export const useTransfers: Use = async (user) => {
  const { random, stage } = user;
  const { atOnce, crossing } = planOf(user);
  const count = stage.calm ? 1 : 1 + random.below(atOnce);
  const batch = Array.from({ length: count }, () =>
    !stage.calm && random.chance(crossing)
      ? startTogether(user, drawWriteSkew(user))
      : [transfer(user, drawMoves(user, placesOf(user).names))],
  );
  const ended = await Promise.allSettled(batch.flat());
  for (const one of ended) if (one.status === "rejected") throw one.reason;
};

/** Starts transactions that wait for each other before they prepare, so that their votes interleave. */
function startTogether(user: User, group: readonly (readonly Move[])[]): Promise<void>[] {
  const members = group.map((moves) => ({ moves, ready: Promise.withResolvers<void>() }));
  const allReady = Promise.all(members.map(({ ready }) => ready.promise));
  return members.map(({ moves, ready }) =>
    transfer(user, moves, async () => {
      ready.resolve();
      await allReady;
    }).finally(ready.resolve),
  );
}

async function transfer(user: User, moves: readonly Move[], beforePrepare?: () => Promise<void>): Promise<void> {
  const { life, random, stage } = user;
  const { transactions: recorder } = stage;
  const { attempts, timeoutMs, pessimistic, failing, threePhase } = planOf(user);
  const protocol = threePhase !== undefined && random.chance(threePhase.share) ? "3pc" : "2pc";
  const places = placesOf(user);
  const locking: TransactionKvOptions = random.chance(pessimistic)
    ? { locking: "pessimistic", lockTimeoutMs: random.between(1, LONGEST_LOCK_WAIT_MS) }
    : {};
  const fails = !stage.calm && random.chance(failing);
  let last: OpenTransfer | null = null;
  const told = (what: OpenTransfer["told"]): void => {
    if (last !== null) recorder.told(last, what);
  };
  try {
    await user.quorate.transaction(
      async (tx) => {
        // It is run again only after it was aborted.
        told("aborted");
        const begun = recorder.begin(life, tx.name);
        last = begun;
        for (const move of moves) await carryOut(move, places.of(tx, move.place, locking), begun);
        if (fails) throw new QuorateError("REFUSED", GrpcStatus.aborted, "the work was given up");
        // With pessimistic locks, the others may be waiting for this transaction.
        if (locking.locking !== "pessimistic") await beforePrepare?.();
      },
      { protocol, attempts, timeoutMs, signal: user.stopping },
    );
  } catch (error) {
    const isAborted = hasCode(error, "TRANSACTION_ABORTED");
    if (!isAborted && !hasCode(error, "OUTCOME_UNKNOWN"))
      throw new Error(`this is no end of a transaction: ${String(error)}`, { cause: error });
    told(isAborted ? "aborted" : "unknown");
    throw error;
  }
  told("committed");
}

async function carryOut({ place, accounts, by }: Move, there: Accounts, transfer: OpenTransfer): Promise<void> {
  const { name, reads, writes } = transfer;
  const found = await there.get(accounts);
  for (const account of accounts) reads.push({ place, account, by: found.get(account)?.by ?? null });
  const [account = ""] = accounts;
  if (by === null) return;
  const balance = { n: (found.get(account)?.n ?? 0) + by, by: name };
  writes.push({ place, account, balance });
  await there.put(account, balance);
}

/**
 * Two concurrent transactions, each of which writes what the other reads. Only read locks keep both from committing.
 * They often get an account of their own, because a conflict with a third transaction would hide the anomaly.
 */
function drawWriteSkew({ random, stage }: User): readonly (readonly Move[])[] {
  const accounts = [random.chance(0.3) ? "0" : `pair${stage.nextUse("write skew")}`];
  const half = (read: string, written: string): readonly Move[] => [
    { place: read, accounts, by: null },
    { place: written, accounts, by: 0 },
  ];
  return [half(STORE, OTHER_STORE), half(OTHER_STORE, STORE)];
}

/** Different accounts; what is added to some is taken from another. */
function drawMoves(user: User, names: readonly string[]): readonly Move[] {
  const { random } = user;
  const { accounts, mostPlaces, threePhase } = planOf(user);
  const withStores = threePhase === undefined || random.chance(threePhase.withStores);
  const chosen = names.filter((name) => withStores || (name !== STORE && name !== OTHER_STORE));
  const least = threePhase === undefined ? 1 : 2;
  const count = least + random.below(mostPlaces - least + 1);
  while (chosen.length > count) chosen.splice(random.below(chosen.length), 1);
  const found = new Map<string, Move>();
  for (let left = chosen.length + random.below(MOST_MOVES); left > 0; left--) {
    const place = chosen[left % chosen.length] as string;
    const first = random.below(accounts);
    // Conflicts would end most three-phase transactions before the phases that are under test.
    const read = random.chance(threePhase === undefined ? LOOKS_AT_ALL : LOOKS_AT_ALL / 10) ? accounts : 1;
    const by = random.chance(0.3) ? null : 1 + random.below(MOST_MOVED);
    const all = Array.from({ length: read }, (_, at) => String((first + at) % accounts));
    found.set(`${place} ${first}`, { place, accounts: all, by });
  }
  const moves = [...found.values()];
  const writes = moves.filter(({ by }) => by !== null);
  const sum = writes.slice(1).reduce((all, { by }) => all + (by ?? 0), 0);
  return moves.map((move) => (move === writes[0] ? { ...move, by: -sum } : move));
}

function planOf({ stage }: User): TransactionPlan {
  const { transactions } = stage.plan;
  assert(transactions !== null, "programs make transfers, and their plan does not say how");
  return transactions;
}

function placesOf(user: User): Places {
  return user.kept("places", () => new Places(user));
}
