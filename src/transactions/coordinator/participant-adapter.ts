/** Adapts a participant and its branch to the calls that the commit protocol makes for one transaction. */

import type { CallOptions } from "../../client/connection/store.ts";
import { hasCode } from "../../client/context/operation-context.ts";
import type { Clock } from "../../environment.ts";
import type { Branch, Participant, PreparedVote, TransactionName } from "../participant.ts";
import type { ParticipantWaits } from "./participant-waits.ts";

/** How long a prepare that is in flight may continue after the transaction has aborted, in ms. */
const PREPARE_GRACE_MS = 1_000;

export interface ParticipantAdapter {
  /** The participant's name. */
  readonly name: string;
  readonly participant: Participant<object>;
  /** False if the work failed and was rolled back before the vote. */
  readonly canPrepare: boolean;
  /** True if the branch cannot commit in one phase, even as the only one. */
  readonly needsVote: boolean;
  /** Returns the vote. Rejects with the participant's error to vote no. */
  prepare(call: CallOptions): Promise<PreparedVote>;
  /** Commits in one phase. Rejects with the participant's error if it aborted, or with `OUTCOME_UNKNOWN`. */
  commitAlone(call: CallOptions): Promise<void>;
  commit(call: CallOptions): Promise<void>;
  /** Rolls the branch back, whether or not it is prepared. */
  abort(call: CallOptions): Promise<void>;
}

/** Creates the adapter for a branch that this process has begun. */
export function adaptParticipant(
  participant: Participant<object>,
  branch: Branch<object>,
  transaction: TransactionName,
  waits: ParticipantWaits,
): ParticipantAdapter {
  let prepareSent = false;
  return {
    name: participant.name,
    participant,
    canPrepare: true,
    needsVote: branch.needsVote?.() === true,
    prepare: (call) => {
      prepareSent = true;
      return waits.track(participant.name, branch.prepare(call));
    },
    commitAlone: (call) => waits.track(participant.name, branch.commitAlone(call)),
    commit: (call) => participant.commit(transaction, call),
    abort: async (call) => {
      await branch.rollback(call);
      if (prepareSent) await participant.abort(transaction, call);
    },
  };
}

/**
 * Creates the adapter for a participant whose transaction failed before the vote and is already rolled back. The
 * adapter votes no, and its `abort` does nothing.
 */
export function adaptFailedParticipant(participant: Participant<object>): ParticipantAdapter {
  // Do not rethrow the callback's error. It may be `OUTCOME_UNKNOWN`, although nothing was prepared and the transaction
  // has certainly aborted.
  const refuse = (): Promise<never> => Promise.reject(new Error("the transaction callback failed"));
  return {
    name: participant.name,
    participant,
    canPrepare: false,
    needsVote: false,
    prepare: refuse,
    commitAlone: refuse,
    commit: () => Promise.resolve(),
    abort: () => Promise.resolve(),
  };
}

/**
 * Cancels the votes of an aborted transaction, once they have had time to return. Cancelling a call does not stop a
 * request that was already sent. The abort could then overtake the prepare and find no branch, and the branch would
 * keep its locks until recovery finds it.
 */
export function cancelVotesAfterGrace(clock: Clock, votes: Iterable<Promise<unknown>>, voting: AbortController): void {
  const timer = clock.after(PREPARE_GRACE_MS, () => voting.abort());
  void Promise.allSettled(votes).then(() => {
    timer.cancel();
    voting.abort();
  });
}

/**
 * Returns the cause to report for a failed vote. A participant reports the transaction's timeout as `ABORTED`, which is
 * not retryable. If `signal` is aborted, its reason is therefore returned in place of that error.
 */
export function voteFailure(error: unknown, signal: AbortSignal | undefined): unknown {
  return signal?.aborted === true && hasCode(error, "ABORTED") ? signal.reason : error;
}
