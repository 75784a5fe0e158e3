/** Transactions over several places as programs run them, and sagas: decisions, take-overs, locks, compensations. */

import type { ProfileName } from "../fault-profiles.ts";
import type { Mutant, Patch } from "../mutant.ts";
import { threePhase } from "./three-phase.ts";

const run = "src/client/transactions/coordinator/two-phase-run.ts";
const recovery = "src/client/transactions/coordinator/recovery.ts";
const slotLog = "src/client/transactions/coordinator/slot-log.ts";
const branch = "src/client/transactions/store/store-branch.ts";
const participant = "src/client/transactions/store/store-participant.ts";
const transitions = "src/client/transactions/saga/transitions.ts";
const barrier = "src/client/transactions/tcc/store-barrier.ts";

const textbook = "Bernstein, Hadzilacos, Goodman, Concurrency Control and Recovery in Database Systems, chapter 7";
const paxosCommit = "Gray, Lamport, Consensus on Transaction Commit (2006)";
const sagas = "Garcia-Molina, Salem, Sagas (1987)";
const tcc = "the three faults of TCC, as Seata and DTM describe them";

function mutant(
  profile: ProfileName,
  name: string,
  description: string,
  source: string,
  ...patches: readonly Patch[]
): Mutant {
  return { name, module: "transactions", description, source, engine: "any", profile, patches };
}

/** One safety and one liveness defect of the three-phase state machines, planted under the production client as well. */
const simulatedThreePhase = threePhase
  .filter(({ name }) => name === "three-phase-classic-termination" || name === "three-phase-needs-all")
  .map((original): Mutant => ({ ...original, name: `${original.name}-simulated`, profile: "three-phase" }));

export const coordinator: readonly Mutant[] = [
  ...simulatedThreePhase,
  mutant(
    "lost sessions",
    "decision-told-before-stored",
    "Participants are told to commit while the decision is on its way to the store: when its process dies, others abort the rest.",
    textbook,
    {
      file: run,
      text: "        if (effect.forced) await this.#force(effect.record);",
      replacement: "        if (effect.forced) void this.#force(effect.record).catch(() => undefined);",
    },
  ),
  mutant(
    "lost sessions",
    "living-owner-taken-over",
    "A slot is taken over though its owner lives, which does not look at it before it decides: some places commit, others abort.",
    paxosCommit,
    { file: recovery, text: "...(owner === null ? [] : [isAbsent(ownerKey(owner))])", replacement: "" },
    {
      file: slotLog,
      text: "        compare: [comparison(this.key, { modRevision: this.#revision })],\n        success: [putOp(this.key, value)],",
      replacement: "        compare: [],\n        success: [putOp(this.key, value)],",
    },
  ),
  mutant(
    "transfers",
    "undecided-branch-presumed-aborted",
    "Whoever finds a prepared branch aborts it, also while the living owner of its transaction still decides.",
    "Mohan, Lindsay, Obermarck, Transaction Management in the R* Distributed Database Management System (1986)",
    {
      file: recovery,
      text: "      if (finished === null && owner !== null) return null;\n      found = finished ?? found;",
      replacement: "      found = finished;",
    },
  ),
  mutant(
    "lost sessions",
    "own-transaction-swept",
    "A process takes its own transactions that are under way for what a former one had given up, and aborts their branches.",
    textbook,
    { file: recovery, text: " || this.#context.isUnderWay(name)) return;", replacement: ") return;" },
  ),
  mutant(
    "busy transfers",
    "decision-forgotten-too-early",
    "A participant that does not answer counts as one that has committed: the decision is forgotten, and its branch aborted.",
    textbook,
    {
      file: run,
      text: "    } catch {\n      const backoff = waiting?.backoff",
      replacement:
        '    } catch {\n      this.#hear(name, { type: "committed", epoch: this.#epoch });\n      const backoff = waiting?.backoff',
    },
  ),
  mutant(
    "lost sessions",
    "unknown-decision-told-as-aborted",
    "A decision whose answer was lost with the session counts as not written: it was, and others carry it out.",
    textbook,
    {
      file: run,
      text: '    if (!hasCode(error, "OUTCOME_UNKNOWN")) return await this.#abandoned(aborted.cause);',
      replacement: "    if (error !== null) return aborted;",
    },
  ),
  mutant(
    "transfers",
    "locks-not-looked-at",
    "A key that another transaction has promised to write is promised again: one of the two updates is lost.",
    "Peng, Dabek, Large-scale Incremental Processing Using Distributed Transactions and Notifications (2010)",
    {
      file: branch,
      text: "        ...[...this.#writes.keys()].flatMap((one) => this.#free(one)),\n",
      replacement: "",
    },
  ),
  mutant(
    "busy transfers",
    "readers-leave-the-vote",
    "A place in which a transaction only reads is let go when it is prepared: two transactions over two places each read what the other writes.",
    `${textbook}: write skew`,
    {
      file: branch,
      text: '    if (this.#writes.size === 0 && this.#reads.size === 0 && this.#ranges.length === 0) return "readOnly";',
      replacement:
        '    if (this.#writes.size === 0) {\n      await this.#transact([], ctx);\n      return "readOnly";\n    }',
    },
  ),
  mutant(
    "busy transfers",
    "reads-not-locked",
    "Only what a transaction writes is locked while it is decided: another one changes what it had read.",
    textbook,
    { file: branch, text: '      ...reads.map((key) => putOp(readLock(key, this.#name), "")),\n', replacement: "" },
  ),
  mutant(
    "transfers",
    "committed-branch-left",
    "The record of a branch stays when it is over: whoever finds it makes its writes again, over those of later transactions.",
    "X/Open, Distributed Transaction Processing: The XA Specification (1991), xa_commit",
    { file: participant, text: "    deleteOp(branchKey(transaction)),\n", replacement: "" },
  ),
  mutant(
    "sagas",
    "compensations-forwards",
    "Steps are undone in the order in which they were done: what a later step relied on is gone before it is undone.",
    sagas,
    {
      file: transitions,
      text: "for (const stage of [...stages].reverse()) {",
      replacement: "for (const stage of stages) {",
    },
  ),
  mutant(
    "sagas",
    "lost-step-not-compensated",
    "Only steps that have answered are undone: one whose answer was lost stays done in a saga that was given up.",
    sagas,
    {
      file: transitions,
      text: 'step === undefined || step.run === "refused") return false;',
      replacement: 'step === undefined || step.run !== "done") return false;',
    },
  ),
  mutant(
    "sagas",
    "refused-step-compensated",
    "A step that is known to have done nothing is undone all the same: a service gives back what it never took.",
    tcc,
    {
      file: transitions,
      text: 'step === undefined || step.run === "refused") return false;',
      replacement: "step === undefined) return false;",
    },
  ),
  mutant(
    "busy sagas",
    "step-after-its-compensation",
    "Whoever undoes a step that never came leaves no mark: the step comes late, is done, and stays.",
    tcc,
    {
      file: barrier,
      text: "          if (own === null) for (const which of [undoes, operation]) put(which, { by: operation });\n",
      replacement: "",
    },
  ),
  mutant(
    "sagas",
    "call-made-again",
    "The barrier does not know a call again: what a process repeats after a lost answer is done twice.",
    tcc,
    {
      file: barrier,
      text: '        if (own !== null) return { did: "duplicate", result: own.result as T };\n',
      replacement: "",
    },
  ),
];
