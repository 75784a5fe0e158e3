/**
 * All or nothing: a transaction has written all that it was to write, in every place and once, or nothing in any. Each place
 * says so itself, when everything has come to rest: the stores by their history, the vaults by what is on their disks.
 */
import type { TransactionChecker, Transfer } from "../../transactions/history.ts";
import { violation } from "../describe.ts";
import { booksOf } from "./commits.ts";
import { transferText } from "./describe.ts";

const NAME = "all places commit, or none";

export const atomicity: TransactionChecker = {
  name: NAME,
  source: "docs/guide/transactions.md; Gray 1978; Bernstein, Hadzilacos, Goodman, chapter 7 (AC1 to AC5)",
  check(history, truth) {
    const done = new Map<string, string[]>();
    for (const { place, commits } of booksOf(history, truth)) {
      for (const { name, writes } of commits) {
        const all = done.get(name) ?? [];
        for (const [account, { n }] of writes) all.push(`${account} of ${place} is ${n}`);
        done.set(name, all);
      }
    }
    for (const transfer of history.transfers) {
      const was = (done.get(transfer.name) ?? []).sort();
      done.delete(transfer.name);
      if (was.length === 0) continue;
      const wanted = wantedOf(transfer);
      if (was.length === wanted.length && was.every((one, at) => one === wanted[at])) continue;
      const lines = [...wanted.map((one) => `was to write: ${one}`), ...was.map((one) => `has written: ${one}`)];
      return violation(NAME, `${transferText(transfer)} was done in part, or more than once`, lines);
    }
    const [made] = done;
    if (made !== undefined) return violation(NAME, `${made[0]} was committed, and nobody had begun it`, made[1]);
    return null;
  },
};

function wantedOf({ writes }: Transfer): string[] {
  return writes.map(({ place, account, balance }) => `${account} of ${place} is ${balance.n}`).sort();
}
