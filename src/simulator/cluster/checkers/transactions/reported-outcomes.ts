/**
 * Checks that the outcome reported to the client is correct: an acknowledged transaction is committed, and an aborted
 * one changed nothing. The outcome may be unknown only with a single participant, or with three-phase commit.
 */
import { isThreePhase } from "../../../../transactions/names.ts";
import type { TransactionChecker } from "../../transactions/history.ts";
import { violation } from "../describe.ts";
import { commitsByParticipant } from "./commits.ts";
import { transferText } from "./describe.ts";

const NAME = "reported outcomes are correct";

export const reportedOutcomes: TransactionChecker = {
  name: NAME,
  source: "docs/transactions/two-phase-commit.md",
  check(history, reference) {
    const participants = commitsByParticipant(history, reference);
    const committed = new Set(participants.flatMap(({ commits }) => commits.map(({ name }) => name)));
    for (const transfer of history.transfers) {
      const { name, reported, reads, writes } = transfer;
      const isCommitted = committed.has(name);
      if (reported === "aborted" && isCommitted) return violation(NAME, `${transferText(transfer)} was committed`);
      if (reported === "committed" && !isCommitted && writes.length > 0) {
        return violation(NAME, `${transferText(transfer)} has changed nothing`);
      }
      const participantNames = new Set(reads.map(({ participant }) => participant));
      if (reported === "unknown" && participantNames.size > 1 && !isThreePhase(name)) {
        return violation(
          NAME,
          `${transferText(transfer)} had ${participantNames.size} participants, so its outcome must be known`,
        );
      }
    }
    return null;
  },
};
