/** The model of two-phase commit that the exhaustive and randomized simulators run. */
import type { ProcessId } from "../machine.ts";
import { without } from "../processes.ts";
import type { TwoPhaseCoordinatorDurable, TwoPhaseCoordinatorState, TwoPhaseMessage } from "../two-phase/contract.ts";
import { twoPhaseCoordinator } from "../two-phase/coordinator.ts";
import { coordinatorId, type Model, type ModelMachine, type ModelTimes, roleOf } from "./model.ts";
import { twoPhaseParticipant } from "./two-phase-participant.ts";
import type { TwoPhaseParticipantDurable, TwoPhaseParticipantState } from "./two-phase-participant-types.ts";

export const twoPhaseModel: Model = {
  votes: ["yes", "no", "readOnly"],
  machineOf,
  phaseOf: ({ phase }) => phase.name,
  logOf(role, durable) {
    if (role === "participant") return (durable as TwoPhaseParticipantDurable).prepared > 0 ? "prepared" : "nothing";
    return (durable as TwoPhaseCoordinatorDurable).decision === null ? "nothing" : "committed";
  },
  waitsFor(id, state) {
    if (roleOf(id) === "participant") return [coordinatorId];
    const { phase } = state as TwoPhaseCoordinatorState;
    return phase.name === "preparing" ? without(phase.participants, [...phase.yes, ...phase.readOnly]) : [];
  },
  inDoubt: (state) => (state as TwoPhaseParticipantState).phase.name === "prepared",
  canSend(role, durable, message) {
    const twoPhaseMessage = message as TwoPhaseMessage;
    return role === "coordinator"
      ? canSendRequest(durable as TwoPhaseCoordinatorDurable, twoPhaseMessage)
      : canSendReply(durable as TwoPhaseParticipantDurable, twoPhaseMessage);
  },
};

function machineOf(id: ProcessId, { resourceTimeoutMs, voteTimeoutMs, resendMs }: ModelTimes): ModelMachine {
  const machine =
    roleOf(id) === "coordinator"
      ? twoPhaseCoordinator({ voteTimeoutMs, resendMs, epochBlock: 2 })
      : twoPhaseParticipant({ coordinator: coordinatorId, resourceTimeoutMs, resendMs });
  return machine;
}

function canSendRequest({ reserved, decision }: TwoPhaseCoordinatorDurable, message: TwoPhaseMessage): boolean {
  switch (message.type) {
    case "prepare":
      return reserved >= message.epoch;
    case "commit":
      return decision?.epoch === message.epoch;
    default:
      return true;
  }
}

function canSendReply({ prepared, ended }: TwoPhaseParticipantDurable, message: TwoPhaseMessage): boolean {
  const { epoch } = message;
  const isOver = ended.epoch > epoch || (ended.epoch === epoch && ended.result === "committed");
  if (message.type === "committed") return isOver;
  // A yes vote for an epoch that has already ended is not binding, so it needs no prepared record.
  return message.type !== "vote" || message.vote !== "yes" || prepared >= epoch || ended.epoch >= epoch;
}
