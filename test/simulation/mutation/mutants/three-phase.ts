/** Mutants of the three-phase commit state machines. The exhaustive check detects them. */
import type { Mutant, Patch } from "../mutant.ts";

const run = "src/transactions/protocol/three-phase/run.ts";
const record = "src/transactions/protocol/three-phase/record.ts";
const e3pc = "Keidar and Dolev, Increasing the Resilience of Atomic Commit, at No Additional Cost (1995)";
const design = "docs/internals/three-phase-commit.md";

function mutant(name: string, description: string, source: string, ...patches: Patch[]): Mutant {
  return { name: `three-phase-${name}`, module: "transactions", description, source, engine: "any", patches };
}

export const threePhase: readonly Mutant[] = [
  mutant(
    "classic-termination",
    "A process presumes that silent participants have crashed, so the two sides of a partition decide differently.",
    "Skeen, Nonblocking Commit Protocols (1981)",
    { file: run, text: "replies > participants.length / 2", replacement: "replies > 0" },
  ),
  mutant("half-is-a-quorum", "Half of the participants count as a majority, so both halves can decide.", e3pc, {
    file: run,
    text: "replies > participants.length / 2",
    replacement: "replies >= participants.length / 2",
  }),
  mutant("needs-all", "Recovery waits for every participant, so a single failure blocks the others.", e3pc, {
    file: run,
    text: "replies > participants.length / 2",
    replacement: "replies === participants.length",
  }),
  mutant("stale-pre-commit-wins", "An old pre-commit overrides a later pre-abort that a majority accepted.", e3pc, {
    file: run,
    text: "if (lastAttempt <= run.latestAttempt) return run;",
    replacement: 'if (state !== "preCommitted") return run;',
  }),
  mutant("attempt-skipped", "Recovery decides right after its election, so the next one can decide otherwise.", e3pc, {
    file: run,
    text: "attempt(informed, informed.proposal)",
    replacement: "finish(informed, informed.proposal)",
  }),
  mutant("old-round-accepted", "A participant accepts a late pre-commit after it has elected a recovery.", e3pc, {
    file: record,
    text: "round < record.lastElected || round === record.lastAttempt",
    replacement: "round <= record.lastAttempt",
  }),
  mutant("shared-round", "Two recoveries win the same round and propose different outcomes.", e3pc, {
    file: run,
    text: " && record.electedBy === run.id",
    replacement: "",
  }),
  mutant("abort-after-pre-commit", "The coordinator aborts on a timeout although a majority has pre-committed.", e3pc, {
    file: run,
    text: 'run.phase === "voting" ? finish',
    replacement: 'run.phase === "voting" || run.phase === "attempting" ? finish',
  }),
  mutant(
    "recovery-deletes",
    "Recovery deletes records at once, so a slow coordinator commits after an abort.",
    design,
    {
      file: run,
      text: ' && run.role !== "recovery"',
      replacement: "",
    },
  ),
  mutant("unconfirmed-outcome", "Recovery reports an abort for a commit whose records were deleted.", design, {
    file: run,
    text: "reply === true ? onPreparedBranch(run, request.to) : advance(run)",
    replacement: "onPreparedBranch(run, request.to)",
  }),
];
