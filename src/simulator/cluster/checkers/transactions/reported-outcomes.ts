/**
 * What a program was told is what happened: a transaction that was acknowledged is committed, one that was aborted changed
 * nothing. The outcome may be unknown only with a single participant, or with three-phase commit.
 */
import { isThreePhase } from "../../../../client/transactions/names.ts";
import type { TransactionChecker } from "../../transactions/history.ts";
import { violation } from "../describe.ts";
import { booksOf } from "./commits.ts";
import { transferText } from "./describe.ts";

const NAME = "transactions end as programs were told";

export const toldOutcomes: TransactionChecker = {
  name: NAME,
  source: "docs/guide/transactions.md",
  check(history, truth) {
    const books = booksOf(history, truth);
    const committed = new Set(books.flatMap(({ commits }) => commits.map(({ name }) => name)));
    for (const transfer of history.transfers) {
      const { name, told, reads, writes } = transfer;
      const isCommitted = committed.has(name);
      if (told === "aborted" && isCommitted) return violation(NAME, `${transferText(transfer)} was committed`);
      if (told === "committed" && !isCommitted && writes.length > 0) {
        return violation(NAME, `${transferText(transfer)} has changed nothing`);
      }
      const places = new Set(reads.map(({ place }) => place));
      if (told === "unknown" && places.size > 1 && !isThreePhase(name)) {
        return violation(NAME, `${transferText(transfer)} had ${places.size} places, so that its end can be known`);
      }
    }
    return null;
  },
};
