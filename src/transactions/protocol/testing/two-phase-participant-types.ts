/** The options, events, log records and state of the model participant. */
import type { Epoch, Outcome, ProcessId, Timers } from "../machine.ts";
import type { TwoPhaseMessage, Vote } from "../two-phase/contract.ts";

export interface TwoPhaseParticipantOptions {
  /** The process that receives this participant's votes and inquiries. */
  readonly coordinator: ProcessId;
  /**
   * If the resource has not voted within this time, the participant votes no. Must be less than the coordinator's
   * `voteTimeoutMs`.
   */
  readonly resourceTimeoutMs: number;
  /** The interval between inquiries while the participant is in doubt. */
  readonly resendMs: number;
}

export type TwoPhaseParticipantEvent =
  | { readonly type: "message"; readonly from: ProcessId; readonly message: TwoPhaseMessage }
  /**
   * The resource's response to the "ask" effect. A yes vote guarantees that it can commit, even after a crash. It may
   * vote yes only while it holds all the work of that epoch, so never after a "no" vote or a crash that lost some of the
   * work.
   */
  | { readonly type: "answered"; readonly epoch: Epoch; readonly vote: Vote }
  | { readonly type: "tick" };

/** A record in the participant's log. */
export type TwoPhaseParticipantRecord =
  | { readonly type: "prepared"; readonly epoch: Epoch }
  | { readonly type: "ended"; readonly epoch: Epoch; readonly outcome: Outcome };

/** The latest epoch that has ended at this participant, and its result. */
export interface EndedEpoch {
  readonly epoch: Epoch;
  readonly result: Outcome | "readOnly";
}

export interface TwoPhaseParticipantDurable {
  /** The epoch that is in doubt, or 0 if there is none. */
  readonly prepared: Epoch;
  readonly ended: EndedEpoch;
}

/**
 * The participant's phase.
 *
 * - `idle`: no transaction is in progress
 * - `voting`: it is waiting for the resource's vote, and may still abort unilaterally
 * - `prepared`: it has voted yes and is in doubt until the coordinator sends the outcome
 */
export type TwoPhaseParticipantPhase =
  | { readonly name: "idle" }
  | { readonly name: "voting"; readonly epoch: Epoch; readonly alone: boolean }
  | { readonly name: "prepared"; readonly epoch: Epoch };

export interface TwoPhaseParticipantState extends Timers {
  readonly phase: TwoPhaseParticipantPhase;
  /** All epochs up to this one have ended here, so messages about them do not change the state. */
  readonly ended: EndedEpoch;
}
