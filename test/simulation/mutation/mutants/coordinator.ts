/** Mutants of the client's distributed transactions and sagas: decisions, takeovers, locks and compensations. */

import type { ProfileName } from "../fault-profiles.ts";
import type { Mutant, Patch } from "../mutant.ts";
import { threePhase } from "./three-phase.ts";

const run = "src/transactions/coordinator/two-phase-run.ts";
const recovery = "src/transactions/coordinator/recovery.ts";
const slotLog = "src/transactions/coordinator/slot-log.ts";
const branch = "src/transactions/store/store-branch.ts";
const participant = "src/transactions/store/store-participant.ts";
const transitions = "src/transactions/saga/transitions.ts";
const barrier = "src/transactions/tcc/store-barrier.ts";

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

/**
 * Copies of one safety mutant and one liveness mutant of the three-phase state machines. The copies run through the
 * production client in a simulated cluster, while the originals run on the state machines alone.
 */
const simulatedThreePhase = threePhase
  .filter(({ name }) => name === "three-phase-classic-termination" || name === "three-phase-needs-all")
  .map((original): Mutant => ({ ...original, name: `${original.name}-simulated`, profile: "three-phase" }));

export const coordinator: readonly Mutant[] = [
  ...simulatedThreePhase,
  mutant(
    "lost sessions",
    "decision-reported-before-stored",
    "Participants are told to commit before the decision is stored. If the coordinator dies, recovery aborts the remaining branches.",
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
    "Recovery takes over the slot of a live owner, and the owner does not check the slot before deciding. Some participants commit and others abort.",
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
    "Recovery aborts every prepared branch that it finds, even while the transaction's live owner is still deciding.",
    "Mohan, Lindsay, Obermarck, Transaction Management in the R* Distributed Database Management System (1986)",
    {
      file: recovery,
      text: "      if (finished === null && owner !== null) return null;\n      found = finished ?? found;",
      replacement: "      found = finished;",
    },
  ),
  mutant(
    "busy transfers",
    "own-transaction-swept",
    "A process mistakes its own in-flight transactions for abandoned ones, and aborts their branches.",
    textbook,
    { file: recovery, text: "if (this.#context.isInFlight(name) || (await", replacement: "if ((await" },
    { file: recovery, text: " || this.#context.isInFlight(name)) return;", replacement: ") return;" },
  ),
  mutant(
    "busy transfers",
    "decision-forgotten-too-early",
    "A participant that does not respond is counted as committed. The decision is then deleted, and that branch is aborted.",
    textbook,
    {
      file: run,
      text: "    } catch {\n      const backoff = waiting?.backoff",
      replacement:
        "    } catch {\n" +
        '      this.#receive(name, { type: "committed", epoch: this.#epoch });\n' +
        "      const backoff = waiting?.backoff",
    },
  ),
  mutant(
    "lost sessions",
    "unknown-decision-reported-as-aborted",
    "A decision whose response was lost with the session is reported as an abort, although it was stored and other processes carry it out.",
    textbook,
    {
      file: run,
      text: '    if (!hasCode(error, "OUTCOME_UNKNOWN")) return await this.#recordAbort(aborted.cause);',
      replacement: "    if (error !== null) return aborted;",
    },
  ),
  mutant(
    "transfers",
    "locks-not-checked",
    "A transaction prepares a write to a key that another prepared transaction has locked, so one of the two updates is lost.",
    "Peng, Dabek, Large-scale Incremental Processing Using Distributed Transactions and Notifications (2010)",
    {
      file: branch,
      text: "        ...[...this.#writes.keys()].flatMap((writtenKey) => this.#noLocks(writtenKey, ignored)),\n",
      replacement: "",
    },
  ),
  mutant(
    "busy transfers",
    "readers-leave-the-vote",
    "A read-only branch keeps no locks after it is prepared. Two transactions across two participants can then each miss the other's write.",
    `${textbook}: write skew`,
    {
      file: branch,
      text: "    if (writes.size === 0 && this.#reads.size === 0 && this.#ranges.length === 0) {",
      replacement: "    if (writes.size === 0) {\n      await this.#transact([], ctx);",
    },
  ),
  mutant(
    "busy transfers",
    "reads-not-locked",
    "A prepared transaction locks only the keys that it writes, so another transaction can change a key that it has read.",
    textbook,
    { file: branch, text: '      ...reads.map((key) => putOp(readLock(key, this.#name), "")),\n', replacement: "" },
  ),
  mutant(
    "transfers",
    "committed-branch-left",
    "A branch's record is not deleted when the branch finishes. Recovery applies its writes again, overwriting later transactions.",
    "X/Open, Distributed Transaction Processing: The XA Specification (1991), xa_commit",
    { file: participant, text: "    deleteOp(branchKey(transaction)),\n", replacement: "" },
  ),
  mutant(
    "sagas",
    "compensations-forwards",
    "Steps are compensated in forward order, so a step is undone while a later step still depends on it.",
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
    "Only steps that reported success are compensated. A step whose response was lost stays applied in an aborted saga.",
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
    "A step that was refused and had no effect is still compensated, so a service refunds something that it never took.",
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
    "Compensating a step that has not arrived leaves no marker. If the step arrives later, it runs and is never undone.",
    tcc,
    {
      file: barrier,
      text: "          for (const rowOperation of [undoes, operation]) put(rowOperation, { by: operation });\n",
      replacement: "",
    },
  ),
  mutant(
    "sagas",
    "call-repeated",
    "The barrier does not detect duplicate calls, so a call that is retried after a lost response runs twice.",
    tcc,
    {
      file: barrier,
      text: "        if (own !== null)\n          return duplicateOf(key, { value: own.result, types: own.types, notStored: own.notStored }, classes);\n",
      replacement: "",
    },
  ),
];
