/** Checks that transfers conserve money: the balances in all participants must add up to the initial total of 0. */
import type { TransactionChecker } from "../../transactions/history.ts";
import { violation } from "../describe.ts";
import { commitsByParticipant } from "./commits.ts";

const NAME = "the total balance is constant";

export const constantSum: TransactionChecker = {
  name: NAME,
  source: "Jepsen, bank test",
  check(history, reference) {
    const participants = commitsByParticipant(history, reference);
    let sum = 0;
    for (const { commits } of participants) {
      const balances = new Map(commits.flatMap(({ writes }) => [...writes]));
      for (const { n } of balances.values()) sum += n;
    }
    return sum === 0 ? null : violation(NAME, `the balances add up to ${sum} instead of 0`);
  },
};
