import assert from "node:assert/strict";
import { test } from "node:test";
import type { ReferenceHistory } from "../../history.ts";
import type { Transfer } from "../../transactions/history.ts";
import type { Balance, DatabaseEntry } from "../../transactions/sim-database-state.ts";
import { transactionCheckers } from "./index.ts";

/**
 * The part of a transaction in one database. `reads` maps each account to the transaction whose write was read, and
 * `writes` maps each account to its new balance.
 */
interface Branch {
  readonly database: "vault0" | "vault1";
  readonly reads?: Readonly<Record<string, string | null>>;
  readonly writes?: Readonly<Record<string, number>>;
}

const reference: ReferenceHistory = { changes: [], leases: [], compactions: [] };

function transfer(name: string, reported: Transfer["reported"], ...branches: readonly Branch[]): Transfer {
  return {
    name,
    program: "p0.1",
    reads: branches.flatMap(({ database: participant, reads = {} }) =>
      Object.entries(reads).map(([account, by]) => ({ participant, account, by })),
    ),
    writes: branches.flatMap(({ database: participant, writes = {} }) =>
      Object.entries(writes).map(([account, n]) => ({ participant, account, balance: { n, by: name } })),
    ),
    began: { at: 1, order: 1 },
    ended: { at: 2, order: 2 },
    reported,
  };
}

function entries({ name, writes }: Transfer, participant: string): DatabaseEntry[] {
  const own = writes.filter((one) => one.participant === participant);
  const branchWrites = own.map(({ account, balance }): [string, Balance] => [account, balance]);
  return [
    { is: "prepared", name, share: { reads: [], writes: branchWrites } },
    { is: "committed", name },
  ];
}

function violatedProperty(
  transfers: readonly Transfer[],
  logs: Readonly<Record<string, readonly DatabaseEntry[]>>,
): string | null {
  const databases = Object.entries(logs).map(([name, all]) => ({ name, entries: all }));
  for (const checker of transactionCheckers) {
    const violation = checker.check({ transfers, databases, sagas: { started: [], calls: [] } }, reference);
    if (violation !== null) return violation.property;
  }
  return null;
}

const twoDatabaseTransfer = (reported: Transfer["reported"]): Transfer =>
  transfer("t1", reported, { database: "vault0", writes: { a: -5 } }, { database: "vault1", writes: { b: 5 } });

test("accepts a transaction that committed in all participants or in none, as reported", () => {
  const one = twoDatabaseTransfer("committed");
  assert.equal(violatedProperty([one], { vault0: entries(one, "vault0"), vault1: entries(one, "vault1") }), null);
  assert.equal(violatedProperty([twoDatabaseTransfer("aborted")], { vault0: [], vault1: [] }), null);
  assert.equal(violatedProperty([twoDatabaseTransfer("nothing")], { vault0: [], vault1: [] }), null);
});

test("detects a partial commit, a duplicate commit and a commit that no client started", () => {
  const one = twoDatabaseTransfer("committed");
  const [here, there] = [entries(one, "vault0"), entries(one, "vault1")];
  const name = "transaction atomicity";
  assert.equal(violatedProperty([one], { vault0: here, vault1: [] }), name);
  assert.equal(violatedProperty([one], { vault0: [...here, ...here], vault1: there }), name);
  assert.equal(violatedProperty([], { vault0: here, vault1: there }), name);
});

test('detects a reported outcome that contradicts the participants\' data, and an "unknown" outcome for a multi-participant transaction', () => {
  const name = "reported outcomes are correct";
  const one = twoDatabaseTransfer("aborted");
  assert.equal(violatedProperty([one], { vault0: entries(one, "vault0"), vault1: entries(one, "vault1") }), name);
  assert.equal(violatedProperty([twoDatabaseTransfer("committed")], { vault0: [], vault1: [] }), name);
  const reading = transfer(
    "t1",
    "unknown",
    { database: "vault0", reads: { a: null } },
    { database: "vault1", reads: { b: null } },
  );
  assert.equal(violatedProperty([reading], { vault0: [], vault1: [] }), name);
});

test("detects committed transfers that change the total balance", () => {
  const one = twoDatabaseTransfer("committed");
  const two = transfer(
    "t2",
    "committed",
    { database: "vault0", writes: { a: -7 } },
    { database: "vault1", writes: { b: 6 } },
  );
  const logs = (participant: string): DatabaseEntry[] => [...entries(one, participant), ...entries(two, participant)];
  assert.equal(
    violatedProperty([one, two], { vault0: logs("vault0"), vault1: logs("vault1") }),
    "the total balance is constant",
  );
});

test("detects write skew and a read of an uncommitted write", () => {
  const name = "transactions are serializable";
  const one = transfer(
    "t1",
    "committed",
    { database: "vault0", reads: { a: null } },
    { database: "vault1", writes: { b: 0 } },
  );
  const two = transfer(
    "t2",
    "committed",
    { database: "vault1", reads: { b: null } },
    { database: "vault0", writes: { a: 0 } },
  );
  const logs = { vault0: entries(two, "vault0"), vault1: entries(one, "vault1") };
  assert.equal(violatedProperty([one, two], logs), name);
  const after = transfer(
    "t2",
    "committed",
    { database: "vault1", reads: { b: "t1" } },
    { database: "vault0", writes: { a: 0 } },
  );
  assert.equal(violatedProperty([one, after], logs), null);
  const dirty = transfer("t3", "committed", { database: "vault0", reads: { a: "t9" } });
  assert.equal(violatedProperty([dirty], { vault0: [], vault1: [] }), name);
});
