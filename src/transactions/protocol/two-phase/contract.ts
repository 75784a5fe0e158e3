/**
 * The messages, log records and coordinator state of two-phase commit with presumed abort.
 *
 * Source: Mohan, Lindsay, Obermarck, *Transaction Management in the R\* Distributed Database Management System*, ACM
 * TODS 11(4), 1986, for presumed abort, read-only votes and the rules for forgetting a transaction. Epochs follow
 * Kafka's KIP-890.
 */
import type { Epoch, ProcessId, Timers } from "../machine.ts";

/** A participant that votes `readOnly` has changed nothing, and takes no further part in the protocol. */
export type Vote = "yes" | "no" | "readOnly";

/** A message from the coordinator to a participant. */
export type TwoPhaseRequest =
  /** Requests a vote. If `alone` is set, the recipient is the only participant and commits immediately if it can. */
  | { readonly type: "prepare"; readonly epoch: Epoch; readonly alone: boolean }
  | { readonly type: "commit"; readonly epoch: Epoch }
  | { readonly type: "abort"; readonly epoch: Epoch };

/** A message from a participant to the coordinator. */
export type TwoPhaseReply =
  | { readonly type: "vote"; readonly epoch: Epoch; readonly vote: Vote }
  /** Acknowledges that the participant has durably committed, and will not inquire about this epoch again. */
  | { readonly type: "committed"; readonly epoch: Epoch }
  /** Sent by a prepared participant to request the outcome. */
  | { readonly type: "inquire"; readonly epoch: Epoch };

export type TwoPhaseMessage = TwoPhaseRequest | TwoPhaseReply;

export interface TwoPhaseCoordinatorOptions {
  /** A participant that has not voted within this time is treated as voting no. */
  readonly voteTimeoutMs: number;
  /** The interval at which unacknowledged "prepare" and "commit" messages are retransmitted. */
  readonly resendMs: number;
  /** The number of epochs that one forced write reserves. At least 1. */
  readonly epochBlock: number;
}

export type TwoPhaseCoordinatorEvent =
  /** Starts the commit protocol once the transaction's work is complete. Valid only in the "idle" phase. */
  | { readonly type: "begin"; readonly participants: readonly ProcessId[] }
  | { readonly type: "message"; readonly from: ProcessId; readonly message: TwoPhaseMessage }
  | { readonly type: "tick" };

/** A record in the coordinator's log. Aborts are never logged, because they are presumed. */
export type TwoPhaseCoordinatorRecord =
  /** Epochs up to this one may have been used. */
  | { readonly type: "reserved"; readonly epoch: Epoch }
  /** The commit decision. The transaction is committed at the moment this record becomes durable. */
  | { readonly type: "committed"; readonly epoch: Epoch; readonly participants: readonly ProcessId[] }
  /** Every participant has acknowledged the commit, so the decision may be forgotten. */
  | { readonly type: "ended"; readonly epoch: Epoch };

export interface TwoPhaseCoordinatorDurable {
  readonly reserved: Epoch;
  /** The commit decision that may not have reached every participant yet, or null. */
  readonly decision: { readonly epoch: Epoch; readonly participants: readonly ProcessId[] } | null;
}

/**
 * The coordinator's phase.
 *
 * - `idle`: it knows of no transaction in progress
 * - `preparing`: it is waiting for votes
 * - `delegated`: the only participant decides (one-phase commit), and the coordinator is waiting for the outcome
 * - `committing`: it has decided to commit, and is waiting for all acknowledgements
 */
export type TwoPhaseCoordinatorPhase =
  | { readonly name: "idle" }
  | {
      readonly name: "preparing";
      readonly epoch: Epoch;
      readonly participants: readonly ProcessId[];
      readonly yes: readonly ProcessId[];
      readonly readOnly: readonly ProcessId[];
    }
  | { readonly name: "delegated"; readonly epoch: Epoch; readonly participant: ProcessId }
  | { readonly name: "committing"; readonly epoch: Epoch; readonly waiting: readonly ProcessId[] };

export interface TwoPhaseCoordinatorState extends Timers {
  readonly phase: TwoPhaseCoordinatorPhase;
  /** The highest epoch that was used, or may have been before a crash. */
  readonly used: Epoch;
  /** The highest epoch that may be used without another write. */
  readonly reserved: Epoch;
}
