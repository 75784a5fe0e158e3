/**
 * A model participant of two-phase commit, against which the production coordinator is checked.
 *
 *           prepare          yes
 *    idle ──────────▶ voting ─────▶ prepared ── commit, abort ──▶ idle
 *                       └ no, readOnly, limit, abort, crash: idle
 *
 * Before it votes yes, the participant may abort unilaterally for any reason. Afterwards it must query the coordinator
 * until it learns the outcome.
 */
import { unreachable } from "../../../errors.ts";
import { forcedWrite, outcomeEffect, send, unforcedWrite } from "../effects.ts";
import { dueTimer, type Effect, type Epoch, type Machine, type Step } from "../machine.ts";
import type { TwoPhaseMessage as Message, TwoPhaseReply, Vote } from "../two-phase/contract.ts";
import type {
  TwoPhaseParticipantDurable as Durable,
  EndedEpoch,
  TwoPhaseParticipantEvent as Event,
  TwoPhaseParticipantOptions as Options,
  TwoPhaseParticipantRecord as Record,
  TwoPhaseParticipantState as State,
} from "./two-phase-participant-types.ts";

type StepResult = Step<State, Message, Record>;
type Effects = readonly Effect<Message, Record>[];

export type TwoPhaseParticipant = Machine<State, Event, Message, Record, Durable>;

export function twoPhaseParticipant(options: Options): TwoPhaseParticipant {
  return {
    blank: { prepared: 0, ended: { epoch: 0, result: "aborted" } },
    fold,
    recover: (durable, now) => recover(options, durable, now),
    step: (state, event, now) => step(options, state, event, now),
  };
}

function fold(durable: Durable, record: Record): Durable {
  switch (record.type) {
    case "prepared":
      return { ...durable, prepared: record.epoch };
    case "ended":
      return { prepared: 0, ended: { epoch: record.epoch, result: record.outcome } };
    default:
      return unreachable(record, "record");
  }
}

function recover(options: Options, { prepared, ended }: Durable, now: number): StepResult {
  const state: State = { phase: { name: "idle" }, ended, resendAt: null, limitAt: null };
  // The resource may not have applied the commit before the crash, so repeat it.
  const redo: Effects = ended.result === "committed" ? [outcomeEffect(ended.epoch, "committed")] : [];
  if (prepared === 0) return { state, effects: redo };
  return {
    state: { ...state, phase: { name: "prepared", epoch: prepared }, resendAt: now + options.resendMs },
    effects: [...redo, sendReply(options, { type: "inquire", epoch: prepared })],
  };
}

function step(options: Options, state: State, event: Event, now: number): StepResult {
  switch (event.type) {
    case "message":
      return onMessage(options, state, event.message, now);
    case "answered":
      return onResourceVote(options, state, event.epoch, event.vote, now);
    case "tick":
      return onTick(options, state, now);
    default:
      return unreachable(event, "event");
  }
}

function onMessage(options: Options, state: State, message: Message, now: number): StepResult {
  switch (message.type) {
    case "prepare":
      return onPrepare(options, state, message.epoch, message.alone, now);
    case "commit":
      return onCommit(options, state, message.epoch);
    case "abort":
      return onAbort(state, message.epoch);
    default:
      return stay(state);
  }
}

function onPrepare(options: Options, state: State, epoch: Epoch, alone: boolean, now: number): StepResult {
  const { phase, ended } = state;
  if (epoch <= ended.epoch) return epoch === ended.epoch ? resendReply(options, state) : stay(state);
  switch (phase.name) {
    case "idle":
      return startVoting([]);
    case "voting":
      if (epoch <= phase.epoch) return stay(state);
      // The coordinator has started a later epoch. This participant has not voted yet, so it can abort the earlier one.
      return startVoting([outcomeEffect(phase.epoch, "aborted")]);
    case "prepared":
      if (epoch < phase.epoch) return stay(state);
      if (epoch === phase.epoch) return { state, effects: [sendReply(options, { type: "vote", epoch, vote: "yes" })] };
      // The coordinator has started a later epoch. This participant is prepared, so it must ask for the earlier
      // outcome.
      return { state, effects: [sendReply(options, { type: "inquire", epoch: phase.epoch })] };
    default:
      return unreachable(phase, "phase");
  }

  function startVoting(before: Effects): StepResult {
    const limitAt = now + options.resourceTimeoutMs;
    return {
      state: { ...state, phase: { name: "voting", epoch, alone }, resendAt: null, limitAt },
      effects: [...before, requestVote(epoch)],
    };
  }
}

/** Repeats the reply for an epoch that has already ended, because the first reply may have been lost. */
function resendReply(options: Options, state: State): StepResult {
  const { epoch, result } = state.ended;
  const reply: TwoPhaseReply =
    result === "committed"
      ? { type: "committed", epoch }
      : { type: "vote", epoch, vote: result === "readOnly" ? "readOnly" : "no" };
  return { state, effects: [sendReply(options, reply)] };
}

function onResourceVote(options: Options, state: State, epoch: Epoch, vote: Vote, now: number): StepResult {
  const { phase } = state;
  if (phase.name !== "voting" || phase.epoch !== epoch) return stay(state);
  if (vote === "yes") return phase.alone ? commit(options, epoch) : voteYes(options, state, epoch, now);
  const voted = sendReply(options, { type: "vote", epoch, vote });
  if (vote === "readOnly") return toIdle({ epoch, result: "readOnly" }, [voted]);
  return toIdle({ epoch, result: "aborted" }, [outcomeEffect(epoch, "aborted"), voted]);
}

function voteYes(options: Options, state: State, epoch: Epoch, now: number): StepResult {
  return {
    state: { ...state, phase: { name: "prepared", epoch }, resendAt: now + options.resendMs, limitAt: null },
    effects: [forcedWrite({ type: "prepared", epoch }), sendReply(options, { type: "vote", epoch, vote: "yes" })],
  };
}

function onCommit(options: Options, state: State, epoch: Epoch): StepResult {
  const { phase, ended } = state;
  if (phase.name === "prepared" && phase.epoch === epoch) return commit(options, epoch);
  const isKnown = epoch < ended.epoch || (epoch === ended.epoch && ended.result === "committed");
  return isKnown ? { state, effects: [sendReply(options, { type: "committed", epoch })] } : stay(state);
}

function commit(options: Options, epoch: Epoch): StepResult {
  return toIdle({ epoch, result: "committed" }, [
    forcedWrite({ type: "ended", epoch, outcome: "committed" }),
    outcomeEffect(epoch, "committed"),
    sendReply(options, { type: "committed", epoch }),
  ]);
}

function onAbort(state: State, epoch: Epoch): StepResult {
  const { phase, ended } = state;
  if (epoch <= ended.epoch) return stay(state);
  const aborted: EndedEpoch = { epoch, result: "aborted" };
  // Record the epoch as aborted, so that a late "prepare" is rejected.
  if (phase.name === "idle") return toIdle(aborted, []);
  if (phase.epoch !== epoch) return stay(state);
  if (phase.name === "voting") return toIdle(aborted, [outcomeEffect(epoch, "aborted")]);
  // The write is not forced. If it is lost, the participant restarts in doubt, inquires and receives "abort" again.
  return toIdle(aborted, [
    unforcedWrite({ type: "ended", epoch, outcome: "aborted" }),
    outcomeEffect(epoch, "aborted"),
  ]);
}

function onTick(options: Options, state: State, now: number): StepResult {
  const { phase } = state;
  const due = dueTimer(state, now);
  if (due === null) return stay(state);
  if (due === "limit" && phase.name === "voting") return onResourceVote(options, state, phase.epoch, "no", now);
  if (phase.name !== "prepared") return stay(state);
  return {
    state: { ...state, resendAt: now + options.resendMs },
    effects: [sendReply(options, { type: "inquire", epoch: phase.epoch })],
  };
}

function sendReply({ coordinator }: Options, reply: TwoPhaseReply): Effect<Message, Record> {
  return send(coordinator, reply);
}

function toIdle(ended: EndedEpoch, effects: Effects): StepResult {
  return { state: { phase: { name: "idle" }, ended, resendAt: null, limitAt: null }, effects };
}

function stay(state: State): StepResult {
  return { state, effects: [] };
}

function requestVote(epoch: Epoch): Effect<never, never> {
  return { type: "ask", epoch };
}
