/** Mutants of the two-phase commit state machines: votes, decisions, logging and epochs. */
import type { Mutant } from "../mutant.ts";

const coordinator2 = "src/transactions/protocol/two-phase/coordinator.ts";
const participant2 = "src/transactions/protocol/testing/two-phase-participant.ts";
const rStar =
  "Mohan, Lindsay, Obermarck, Transaction Management in the R* Distributed Database Management System (1986)";
const textbook = "Bernstein, Hadzilacos, Goodman, Concurrency Control and Recovery in Database Systems, chapter 7";

function mutant(
  name: string,
  description: string,
  source: string,
  file: string,
  text: string,
  replacement: string,
): Mutant {
  return { name, module: "transactions", description, source, engine: "any", patches: [{ file, text, replacement }] };
}

export const transactions: readonly Mutant[] = [
  mutant(
    "commit-sent-before-durable",
    "The coordinator announces a commit before its record is durable. After a crash, it tells the remaining participants to abort.",
    rStar,
    coordinator2,
    'forcedWrite({ type: "committed", epoch, participants: yes })',
    'unforcedWrite({ type: "committed", epoch, participants: yes })',
  ),
  mutant(
    "promise-not-durable",
    "A participant votes yes before its prepare record is durable, so a crash loses its branch of a committed transaction.",
    rStar,
    participant2,
    'forcedWrite({ type: "prepared", epoch })',
    'unforcedWrite({ type: "prepared", epoch })',
  ),
  mutant(
    "forgotten-vote",
    "The coordinator does not wait for the last vote, so it commits although one participant never voted yes.",
    textbook,
    coordinator2,
    "voted.yes.length + voted.readOnly.length < voted.participants.length",
    "voted.yes.length + voted.readOnly.length < voted.participants.length - 1",
  ),
  mutant(
    "duplicate-promise-counted",
    "Votes are not deduplicated by participant, so a duplicated yes is counted for a participant that has not voted.",
    textbook,
    coordinator2,
    "  if (phase.yes.includes(from) || phase.readOnly.includes(from)) return stay(state);\n",
    "  if (phase.yes.includes(from)) return decide(options, state, phase, now);\n",
  ),
  mutant(
    "refusal-counted-as-vote",
    "A no vote is counted as read-only, so the other participants commit a transaction that one participant refused.",
    textbook,
    coordinator2,
    'if (vote === "no") return abort(state, { ...phase, participants: without(phase.participants, [from]) });\n  const voted: Preparing = { ...phase, [vote]: withProcess(phase[vote], from) };',
    'const kind = vote === "no" ? "readOnly" : vote;\n  const voted: Preparing = { ...phase, [kind]: withProcess(phase[kind], from) };',
  ),
  mutant(
    "reused-transaction-epoch",
    "The coordinator reuses an epoch after a crash, so late votes for the previous transaction count for the next one.",
    "Kafka KIP-890; https://jepsen.io/analyses/bufstream-0.1.0",
    coordinator2,
    "used: reserved, reserved, resendAt",
    "used: 0, reserved, resendAt",
  ),
  mutant(
    "epoch-not-durable",
    "An epoch is used before its reservation is durable, so the coordinator reuses it after a crash.",
    "Kafka KIP-890",
    coordinator2,
    'forcedWrite<Record>({ type: "reserved", epoch: reserved })',
    'unforcedWrite<Record>({ type: "reserved", epoch: reserved })',
  ),
  mutant(
    "late-vote-of-older-epoch",
    "The coordinator ignores a vote's epoch, so a late yes for the previous transaction can commit the current one.",
    "Kafka KIP-890; https://jepsen.io/analyses/bufstream-0.1.0",
    coordinator2,
    'phase.name === "preparing" && phase.epoch === epoch && phase.participants',
    'phase.name === "preparing" && phase.participants',
  ),
  mutant(
    "late-commit-of-older-epoch",
    "A participant ignores a commit's epoch, so a delayed commit message commits a later transaction that is then aborted.",
    "https://jepsen.io/analyses/bufstream-0.1.0",
    participant2,
    'if (phase.name === "prepared" && phase.epoch === epoch) return commit(options, epoch);',
    'if (phase.name === "prepared") return commit(options, phase.epoch);',
  ),
  mutant(
    "abort-after-commit-record",
    "The coordinator aborts on a timeout after it has decided to commit, although some participants have already committed.",
    textbook,
    coordinator2,
    '  if (due === "limit" && phase.name === "preparing") return abort(state, phase);',
    '  if (due === "limit" && phase.name === "preparing") return abort(state, phase);\n  if (phase.name === "committing") return abort(state, { name: "preparing", epoch: phase.epoch, participants: phase.waiting, yes: [], readOnly: [] });',
  ),
  mutant(
    "commit-forgotten-too-early",
    "The coordinator forgets a commit after the first acknowledgement, so a participant that asks later is told to abort.",
    rStar,
    coordinator2,
    "  if (waiting.length > 0) return stay({ ...state, phase: { ...phase, waiting } });\n" +
      '  return toIdle(state, [unforcedWrite({ type: "ended", epoch })]);',
    '  return toIdle(state, [unforcedWrite({ type: "ended", epoch })]);',
  ),
  mutant(
    "undecided-presumed-aborted",
    "A participant that asks for the outcome during voting is told to abort, although the others may still commit.",
    rStar,
    coordinator2,
    'if (phase.name === "idle" || phase.epoch !== epoch) return sendOutcome(state, from, epoch, "aborted");\n' +
      '  return phase.name === "committing" ? sendOutcome(state, from, epoch, "committed") : stay(state);',
    'return phase.name === "committing" && phase.epoch === epoch ? sendOutcome(state, from, epoch, "committed") : sendOutcome(state, from, epoch, "aborted");',
  ),
  mutant(
    "lone-aborter",
    "An in-doubt participant aborts unilaterally on a timeout, after it has voted yes.",
    "heuristic decisions, X/Open XA specification §2.3.3",
    participant2,
    '  if (phase.name !== "prepared") return stay(state);\n  return {\n    state: { ...state, resendAt',
    '  if (phase.name !== "prepared") return stay(state);\n  if (phase.epoch > 0) return onAbort(state, phase.epoch);\n  return {\n    state: { ...state, resendAt',
  ),
  mutant(
    "recovery-forgets-promise",
    "A restarted participant forgets its prepared transaction, and never commits it although the others have.",
    rStar,
    participant2,
    "  if (prepared === 0) return { state, effects: redo };",
    "  if (prepared >= 0) return { state, effects: redo };",
  ),
  mutant(
    "reader-is-part-of-the-decision",
    "A transaction with exactly one yes vote is treated as read-only, so the commit is neither logged nor sent to that participant.",
    rStar,
    coordinator2,
    "  if (yes.length === 0) return toIdle(state, [committed]);",
    "  if (yes.length <= 1) return toIdle(state, [committed]);",
  ),
  mutant(
    "delegated-is-aborted",
    "The coordinator times out on the sole participant and reports an abort, while that participant commits.",
    rStar,
    coordinator2,
    '  if (due === null || phase.name === "idle") return stay(state);',
    '  if (due === null || phase.name === "idle") return stay(state);\n' +
      '  if (phase.name === "delegated") return toIdle(state, [outcomeEffect(phase.epoch, "aborted")]);',
  ),
];
