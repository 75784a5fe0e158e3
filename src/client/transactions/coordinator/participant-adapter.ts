/** One participant as a run of the protocol sees it: what the machine's messages come to. */
import type { CallOptions } from "../../connection/store.ts";
import { hasCode } from "../../context/operation-context.ts";
import type { Branch, Participant, PreparedVote, TransactionName } from "../participant.ts";

export interface ParticipantAdapter {
  /** The participant's. */
  readonly name: string;
  readonly participant: Participant<object>;
  /** False if the work failed and was rolled back before the vote. */
  readonly canPrepare: boolean;
  /** @throws its refusal */
  prepare(call: CallOptions): Promise<PreparedVote>;
  /** @throws its refusal, or `OUTCOME_UNKNOWN` */
  commitAlone(call: CallOptions): Promise<void>;
  commit(call: CallOptions): Promise<void>;
  /** Whatever has become of it. */
  abort(call: CallOptions): Promise<void>;
}

/** With a branch, in the process that does the work. */
export function adaptParticipant(
  participant: Participant<object>,
  branch: Branch<object>,
  transaction: TransactionName,
): ParticipantAdapter {
  let prepareSent = false;
  return {
    name: participant.name,
    participant,
    canPrepare: true,
    prepare: (call) => {
      prepareSent = true;
      return branch.prepare(call);
    },
    commitAlone: (call) => branch.commitAlone(call),
    commit: (call) => participant.commit(transaction, call),
    abort: async (call) => {
      await branch.rollback(call);
      if (prepareSent) await participant.abort(transaction, call);
    },
  };
}

/** Whose work has failed: it refuses, and there is nothing left to undo. */
export function adaptFailedParticipant(participant: Participant<object>): ParticipantAdapter {
  // Not what the work threw: that may be an answer that was lost, and none of that was prepared.
  const refuse = (): Promise<never> => Promise.reject(new Error("the transaction callback failed"));
  return {
    name: participant.name,
    participant,
    canPrepare: false,
    prepare: refuse,
    commitAlone: refuse,
    commit: () => Promise.resolve(),
    abort: () => Promise.resolve(),
  };
}

/** A participant reports a timeout of the transaction as a cancellation, which would not be retryable. */
export function voteFailure(error: unknown, signal: AbortSignal | undefined): unknown {
  return signal?.aborted === true && hasCode(error, "ABORTED") ? signal.reason : error;
}
