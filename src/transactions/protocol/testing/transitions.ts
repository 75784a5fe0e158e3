/** The transition table for every timeout and crash in two-phase commit. The exhaustive check verifies it. */

export interface Transition {
  readonly role: "coordinator" | "participant";
  /** The phase before the event. */
  readonly phase: string;
  /** `resend` is the retransmission timer, `limit` is the timeout, and `crash` is a restart after a crash. */
  readonly on: "resend" | "limit" | "crash";
  /** For a crash, this is a summary of the durable log. For other events, it is empty. */
  readonly log: string;
  readonly to: string;
  /** The action that the process takes, and why it is correct. */
  readonly why: string;
}

const coordinator = "coordinator";
const participant = "participant";

export const twoPhaseTransitions: readonly Transition[] = [
  {
    role: coordinator,
    phase: "preparing",
    on: "resend",
    log: "",
    to: "preparing",
    why: "Resend prepare to participants that have not voted",
  },
  {
    role: coordinator,
    phase: "preparing",
    on: "limit",
    log: "",
    to: "idle",
    why: "Abort: no participant can have committed",
  },
  {
    role: coordinator,
    phase: "delegated",
    on: "resend",
    log: "",
    to: "delegated",
    why: "Resend prepare indefinitely: the participant may have committed",
  },
  {
    role: coordinator,
    phase: "committing",
    on: "resend",
    log: "",
    to: "committing",
    why: "Resend commit until acknowledged",
  },
  {
    role: coordinator,
    phase: "idle",
    on: "crash",
    log: "nothing",
    to: "idle",
    why: "Continue above all reserved epochs",
  },
  {
    role: coordinator,
    phase: "idle",
    on: "crash",
    log: "committed",
    to: "committing",
    why: "Resend commit: the end record was lost",
  },
  {
    role: coordinator,
    phase: "preparing",
    on: "crash",
    log: "nothing",
    to: "idle",
    why: "Presume abort",
  },
  {
    role: coordinator,
    phase: "delegated",
    on: "crash",
    log: "nothing",
    to: "idle",
    why: "Only the participant knows the outcome",
  },
  {
    role: coordinator,
    phase: "committing",
    on: "crash",
    log: "nothing",
    to: "idle",
    why: "Presume abort: the decision was never sent",
  },
  {
    role: coordinator,
    phase: "committing",
    on: "crash",
    log: "committed",
    to: "committing",
    why: "Send commit to all that voted yes",
  },
  {
    role: participant,
    phase: "voting",
    on: "limit",
    log: "",
    to: "idle",
    why: "Vote no",
  },
  {
    role: participant,
    phase: "prepared",
    on: "resend",
    log: "",
    to: "prepared",
    why: "Query the coordinator and block",
  },
  {
    role: participant,
    phase: "idle",
    on: "crash",
    log: "nothing",
    to: "idle",
    why: "Reapply any committed outcome",
  },
  {
    role: participant,
    phase: "idle",
    on: "crash",
    log: "prepared",
    to: "prepared",
    why: "Query again: the outcome was not durable",
  },
  {
    role: participant,
    phase: "voting",
    on: "crash",
    log: "nothing",
    to: "idle",
    why: "Vote no if asked again: the work is lost",
  },
  {
    role: participant,
    phase: "prepared",
    on: "crash",
    log: "nothing",
    to: "idle",
    why: "None: the vote was never sent",
  },
  {
    role: participant,
    phase: "prepared",
    on: "crash",
    log: "prepared",
    to: "prepared",
    why: "Query the coordinator immediately",
  },
];
