/**
 * A worker process that continuously runs and coordinates several concurrent transfers, while the test kills and pauses
 * it. On SIGTERM it finishes its current transfers, and must then exit on its own.
 *
 *   node worker.ts '{"name":"w1","endpoints":["127.0.0.1:2379"],"postgres":5432,"mariadb":3306,"seed":7,"ttlMs":3000}'
 */
import { writeSync } from "node:fs";
import { setTimeout as delay } from "node:timers/promises";
import { connect } from "../../../src/api/connect.ts";
import type { Quorate } from "../../../src/api/quorate.ts";
import { QuorateError } from "../../../src/errors.ts";
import type { GlobalTransaction } from "../../../src/transactions/global-transaction.ts";
import { seeded } from "../../support/seeded.ts";
import { participantAt } from "../participants/participant-at.ts";
import {
  ACCOUNTS_PER_PARTICIPANT,
  type Move,
  type Outcome,
  PARTICIPANTS,
  type Transfer,
  type WorkerMessage,
} from "./messages.ts";

export interface WorkerSettings {
  readonly name: string;
  readonly endpoints: readonly string[];
  /** The databases' ports on 127.0.0.1. */
  readonly postgres: number;
  readonly mariadb: number;
  readonly seed: number;
  readonly ttlMs: number;
}

const CONCURRENCY = 4;
const MAX_PAUSE_MS = 40;
const MAX_AMOUNT = 50;
/** Timeout of a transfer. It also bounds how long a deadlock that spans two databases lasts. */
const TRANSFER_TIMEOUT_MS = 5_000;
const OUTCOME_BY_ERROR_CODE: ReadonlyMap<string, Outcome> = new Map([
  ["OUTCOME_UNKNOWN", "unknown"],
  ["TRANSACTION_ABORTED", "aborted"],
]);
const DELIBERATE_ABORT = "the worker aborted the transfer on purpose";

const settings = JSON.parse(process.argv[2] ?? "{}") as WorkerSettings;
const random = seeded(settings.seed);
let stopping = false;
let transfers = 0;
process.once("SIGTERM", () => {
  stopping = true;
});

const databases = {
  postgres: participantAt("PostgreSQL", "postgres", settings.postgres, CONCURRENCY + 2),
  mariadb: participantAt("MariaDB", "mariadb", settings.mariadb, CONCURRENCY + 2),
};
const q = await connectWithRetry();
q.transactions.use(databases.postgres, databases.mariadb);
report({ type: "ready" });
await Promise.all(Array.from({ length: CONCURRENCY }, runTransfers));
await q.close();
await Promise.all(Object.values(databases).map((database) => database.close()));

/** Writes synchronously, so that the test receives every message that was reported before a `kill -9`. */
function report(message: WorkerMessage): void {
  writeSync(1, `${JSON.stringify(message)}\n`);
}

async function connectWithRetry(): Promise<Quorate> {
  for (;;) {
    try {
      return await connect(settings.endpoints, { sessionTtlMs: settings.ttlMs });
    } catch (error) {
      if (stopping || !(error instanceof QuorateError)) throw error;
    }
  }
}

async function runTransfers(): Promise<void> {
  while (!stopping) {
    await delay(random.below(MAX_PAUSE_MS));
    await runTransfer({ id: `${settings.name}-${++transfers}`, moves: randomMoves() });
  }
}

/**
 * Returns random balance changes for up to three accounts in any participants. They are usually in a global lock order,
 * but one transfer in six reverses it and so may deadlock.
 */
function randomMoves(): readonly Move[] {
  const amount = 1 + random.below(MAX_AMOUNT);
  const shares = random.below(3) === 0 ? [-2 * amount, amount, amount] : [-amount, amount];
  const moves = new Map<string, Move>();
  for (const delta of shares) {
    const participant = random.pick(PARTICIPANTS);
    const account = random.below(ACCOUNTS_PER_PARTICIPANT);
    const key = `${participant} ${account}`;
    moves.set(key, { participant, account, delta: delta + (moves.get(key)?.delta ?? 0) });
  }
  const rank = ({ participant, account }: Move): number =>
    PARTICIPANTS.indexOf(participant) * ACCOUNTS_PER_PARTICIPANT + account;
  const inOrder = [...moves.values()].sort((a, b) => rank(a) - rank(b));
  return random.below(6) === 0 ? inOrder.reverse() : inOrder;
}

async function runTransfer(transfer: Transfer): Promise<void> {
  const shouldAbort = random.below(12) === 0;
  report({ type: "begins", transfer });
  let outcome: Outcome = "committed";
  let cause = "";
  try {
    await q.transaction(
      async (tx) => {
        for (const move of transfer.moves) await applyMove(tx, transfer.id, move);
        for (const participant of new Set(transfer.moves.map((move) => move.participant)))
          await recordTransferId(tx, transfer.id, participant);
        if (shouldAbort) throw new Error(DELIBERATE_ABORT);
      },
      { timeoutMs: TRANSFER_TIMEOUT_MS },
    );
  } catch (error) {
    [outcome, cause] = outcomeOf(error);
  }
  report({ type: "ended", id: transfer.id, outcome, cause });
}

function outcomeOf(error: unknown): [Outcome, string] {
  const outcome = error instanceof QuorateError ? OUTCOME_BY_ERROR_CODE.get(error.code) : undefined;
  if (outcome !== undefined) {
    const { cause } = error as QuorateError;
    return [outcome, cause instanceof QuorateError ? cause.code : String(cause)];
  }
  const message = error instanceof Error ? (error.stack ?? error.message) : String(error);
  report({ type: "broken", message });
  return ["unknown", message];
}

async function applyMove(tx: GlobalTransaction, id: string, { participant, account, delta }: Move): Promise<void> {
  if (participant === "kv") {
    const kv = tx.on(q.kv);
    const balance = (await kv.get(`bank/account/${account}`))?.text();
    if (balance === undefined) throw new Error(`account ${account} not found in transfer ${id}`);
    await kv.put(`bank/account/${account}`, String(Number(balance) + delta));
    return;
  }
  await tx.on(databases[participant]).query(`UPDATE accounts SET balance = balance + (${delta}) WHERE id = ${account}`);
}

async function recordTransferId(tx: GlobalTransaction, id: string, participant: Move["participant"]): Promise<void> {
  if (participant === "kv") await tx.on(q.kv).put(`bank/made/${id}`, "");
  else await tx.on(databases[participant]).query(`INSERT INTO made VALUES ('${id}')`);
}
