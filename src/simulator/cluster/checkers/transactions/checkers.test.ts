import assert from "node:assert/strict";
import { test } from "node:test";
import type { Truth } from "../../history.ts";
import type { Transfer } from "../../transactions/history.ts";
import type { Balance, VaultEntry } from "../../transactions/sim-database-state.ts";
import { transactionCheckers } from "./index.ts";

/** `a 5` of vault0: what is read names its writer, what is written has a number. */
interface Share {
  readonly vault: "vault0" | "vault1";
  readonly reads?: Readonly<Record<string, string | null>>;
  readonly writes?: Readonly<Record<string, number>>;
}

const truth: Truth = { changes: [], leases: [], compactions: [] };

function transfer(name: string, told: Transfer["told"], ...shares: readonly Share[]): Transfer {
  return {
    name,
    program: "p0.1",
    reads: shares.flatMap(({ vault: place, reads = {} }) =>
      Object.entries(reads).map(([account, by]) => ({ place, account, by })),
    ),
    writes: shares.flatMap(({ vault: place, writes = {} }) =>
      Object.entries(writes).map(([account, n]) => ({ place, account, balance: { n, by: name } })),
    ),
    began: { at: 1, order: 1 },
    ended: { at: 2, order: 2 },
    told,
  };
}

function entries({ name, writes }: Transfer, place: string): VaultEntry[] {
  const own = writes.filter((one) => one.place === place);
  const made = own.map(({ account, balance }): [string, Balance] => [account, balance]);
  return [
    { is: "prepared", name, share: { reads: [], writes: made } },
    { is: "committed", name },
  ];
}

function found(transfers: readonly Transfer[], books: Readonly<Record<string, readonly VaultEntry[]>>): string | null {
  const vaults = Object.entries(books).map(([name, all]) => ({ name, entries: all }));
  for (const checker of transactionCheckers) {
    const violation = checker.check({ transfers, vaults, sagas: { started: [], calls: [] } }, truth);
    if (violation !== null) return violation.property;
  }
  return null;
}

const both = (told: Transfer["told"]): Transfer =>
  transfer("t1", told, { vault: "vault0", writes: { a: -5 } }, { vault: "vault1", writes: { b: 5 } });

test("what happened everywhere, or nowhere, as it was told", () => {
  const one = both("committed");
  assert.equal(found([one], { vault0: entries(one, "vault0"), vault1: entries(one, "vault1") }), null);
  assert.equal(found([both("aborted")], { vault0: [], vault1: [] }), null);
  assert.equal(found([both("nothing")], { vault0: [], vault1: [] }), null);
});

test("half of a transaction, twice the same one, and one that nobody began", () => {
  const one = both("committed");
  const [here, there] = [entries(one, "vault0"), entries(one, "vault1")];
  const name = "all places commit, or none";
  assert.equal(found([one], { vault0: here, vault1: [] }), name);
  assert.equal(found([one], { vault0: [...here, ...here], vault1: there }), name);
  assert.equal(found([], { vault0: here, vault1: there }), name);
});

test("an end that was told otherwise, or not told though it can be known", () => {
  const name = "transactions end as programs were told";
  const one = both("aborted");
  assert.equal(found([one], { vault0: entries(one, "vault0"), vault1: entries(one, "vault1") }), name);
  assert.equal(found([both("committed")], { vault0: [], vault1: [] }), name);
  const reading = transfer(
    "t1",
    "unknown",
    { vault: "vault0", reads: { a: null } },
    { vault: "vault1", reads: { b: null } },
  );
  assert.equal(found([reading], { vault0: [], vault1: [] }), name);
});

test("an update that was lost changes the sum", () => {
  const one = both("committed");
  const two = transfer(
    "t2",
    "committed",
    { vault: "vault0", writes: { a: -7 } },
    { vault: "vault1", writes: { b: 6 } },
  );
  const books = (place: string): VaultEntry[] => [...entries(one, place), ...entries(two, place)];
  assert.equal(
    found([one, two], { vault0: books("vault0"), vault1: books("vault1") }),
    "the sum of all accounts stays",
  );
});

test("write skew, and what was read of a transaction that aborted", () => {
  const name = "transactions are serializable";
  const one = transfer(
    "t1",
    "committed",
    { vault: "vault0", reads: { a: null } },
    { vault: "vault1", writes: { b: 0 } },
  );
  const two = transfer(
    "t2",
    "committed",
    { vault: "vault1", reads: { b: null } },
    { vault: "vault0", writes: { a: 0 } },
  );
  const books = { vault0: entries(two, "vault0"), vault1: entries(one, "vault1") };
  assert.equal(found([one, two], books), name);
  const after = transfer(
    "t2",
    "committed",
    { vault: "vault1", reads: { b: "t1" } },
    { vault: "vault0", writes: { a: 0 } },
  );
  assert.equal(found([one, after], books), null);
  const dirty = transfer("t3", "committed", { vault: "vault0", reads: { a: "t9" } });
  assert.equal(found([dirty], { vault0: [], vault1: [] }), name);
});
