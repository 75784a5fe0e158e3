/**
 * One process's run of three-phase commit with quorum-based termination (E3PC), as a pure state machine.
 *
 *     coordinate ─▶ voting ───▶ attempting ─▶ finishing ─▶ deleting ─▶ done
 *     recover ────▶ electing ───▶ ┘  │
 *                      └◀─ preempted ◀┘
 *
 * A run has no durable state and may be dropped at any time. Its driver sends the requests in `pending` and passes the
 * replies to `receive`. docs/internals/three-phase-commit.md explains why the rules are safe.
 */

import type { Outcome } from "../machine.ts";
import {
  FIRST_ROUND,
  type RecordHeader,
  type RecordRequest,
  recordedOutcome,
  type ThreePhaseRecord,
} from "./record.ts";

/** An operation that a run requests from a participant. */
export type Operation =
  | RecordRequest
  | { readonly type: "prepare" }
  | { readonly type: "inspect" }
  | { readonly type: "finish"; readonly outcome: Outcome }
  | { readonly type: "delete" };

/** A request to the participant named `to`. All except `prepare` may be retried. */
export type Request = Operation & { readonly to: string };

/**
 * A participant's reply. For a `RecordRequest`, it is the resulting record. For `prepare`, it is whether the
 * participant voted yes, and for `inspect`, whether its branch is prepared. For all other operations it is true.
 */
export type Reply = ThreePhaseRecord | null | boolean;

/** A `preempted` run lost its round to another process, and waits for `retry`. */
export type Phase = "voting" | "electing" | "attempting" | "preempted" | "finishing" | "deleting" | "done";

/** The arguments of `coordinate`. */
export interface RunOptions extends RecordHeader {
  /** Unique among all runs of the transaction. */
  readonly id: string;
}

/** The arguments of `recover`. `participants` is empty if no record names them. */
export interface RecoveryOptions extends RunOptions {
  /** The participant at which the branch or record was found. */
  readonly foundAt: string;
  /** Whether `RECORD_RETENTION_MS` has passed, so that the records can be deleted. */
  readonly expired: boolean;
  /** Whether the transaction is known to have committed, so that the run needs no election. */
  readonly committed?: boolean;
}

/** The state of a run. */
export interface Run extends RunOptions {
  /** `cleanup` is the recovery of an expired transaction. */
  readonly role: "coordinator" | "recovery" | "cleanup";
  /** The recipients of requests: all participants, or the only one that is known. */
  readonly recipients: readonly string[];
  readonly phase: Phase;
  /** The requests that await a reply. Each keeps its object identity while it is pending. */
  readonly pending: readonly Request[];
  readonly round: number;
  /** During an election, the highest `lastAttempt` among the replies. */
  readonly latestAttempt: number;
  /** The outcome that this run proposes. It is not final, and must never be reported. */
  readonly proposal: Outcome;
  /** The transaction's outcome, once it is certain. Recovery may never learn it if no branch is prepared any more. */
  readonly outcome: Outcome | null;
}

/** Starts the commit of a transaction whose work is complete. Call it once per transaction. */
export function coordinate(options: RunOptions): Run {
  const run = newRun(options, "coordinator", options.participants);
  return enter(run, "voting", { type: "create", header: headerOf(run) }, { type: "prepare" });
}

/** Starts the termination protocol. It is safe at any time, in any number of processes. */
export function recover(options: RecoveryOptions): Run {
  const { participants, foundAt, expired } = options;
  const run = newRun(options, expired ? "cleanup" : "recovery", participants.length > 0 ? participants : [foundAt]);
  return options.committed === true ? finish(run, "committed") : elect(run);
}

/**
 * Aborts the transaction after a failure or timeout during voting. After the voting phase it has no effect, because
 * only a majority can then decide.
 */
export function abandon(run: Run): Run {
  return run.phase === "voting" ? finish(run, "aborted") : run;
}

/** Starts an election in a higher round if the run was preempted. Call it after a random backoff. */
export function retry(run: Run): Run {
  return run.phase === "preempted" ? elect(run) : run;
}

/** Processes a reply. It is ignored unless its request is pending. */
export function receive(before: Run, request: Request, reply: Reply): Run {
  if (!before.pending.includes(request)) return before;
  const run = { ...before, pending: before.pending.filter((other) => other !== request) };
  const record = typeof reply === "boolean" ? null : reply;
  switch (request.type) {
    case "create":
      return onVote(run, record?.state === "prepared");
    case "prepare":
      return onVote(run, reply === true);
    case "elect":
    case "attempt":
      return record === null ? enter(run, "preempted") : onRecord(run, record);
    case "inspect":
      return reply === true ? onPreparedBranch(run, request.to) : advance(run);
    case "decide":
    case "finish":
    case "delete":
      return advance(run);
  }
}

function onVote(run: Run, agreed: boolean): Run {
  if (!agreed) return abandon(run);
  return run.pending.length === 0 ? attempt(run, "committed") : run;
}

function elect(run: Run): Run {
  const round = run.round + 1;
  const request: Operation = { type: "elect", header: headerOf(run), round, by: run.id };
  return enter({ ...run, round, proposal: "aborted" }, "electing", request);
}

function attempt(run: Run, outcome: Outcome): Run {
  const request: Operation = { type: "attempt", header: headerOf(run), round: run.round, outcome };
  return enter({ ...run, proposal: outcome }, "attempting", request);
}

function onRecord(run: Run, record: ThreePhaseRecord): Run {
  const { participants, lastElected, lastAttempt } = record;
  if (run.participants.length < participants.length) return elect({ ...run, participants, recipients: participants });
  const outcome = recordedOutcome(record);
  if (outcome !== null) return finish({ ...run, outcome }, outcome);
  // A `fenced` record means that voting can never succeed, or that the original record was deleted and no branch is
  // left. Aborting is safe in both cases.
  if (record.state === "fenced") return finish(run, "aborted");

  if (run.phase === "attempting" && lastAttempt === run.round) {
    return hasQuorum(run) ? finish(run, run.proposal) : run;
  }
  if (run.phase === "electing" && lastElected === run.round && record.electedBy === run.id) {
    const informed = adoptLatestAttempt(run, record);
    return hasQuorum(informed) ? attempt(informed, informed.proposal) : informed;
  }
  return enter({ ...run, round: Math.max(run.round, lastElected) }, "preempted");
}

/**
 * Adopts the outcome of the latest attempt. In E3PC, only the latest attempt that a majority reports can have been
 * decided.
 */
function adoptLatestAttempt(run: Run, { state, lastAttempt }: ThreePhaseRecord): Run {
  if (lastAttempt <= run.latestAttempt) return run;
  return { ...run, latestAttempt: lastAttempt, proposal: state === "preCommitted" ? "committed" : "aborted" };
}

function hasQuorum({ participants, pending }: Run): boolean {
  const replies = participants.length - pending.length;
  return replies > participants.length / 2;
}

/**
 * Starts applying the outcome. Recovery first looks for a prepared branch, because it may have decided from records
 * that late requests recreated after their deletion. The coordinator skips this check, because no other process deletes
 * records while it runs.
 */
function finish(run: Run, outcome: Outcome): Run {
  const decided = { ...run, proposal: outcome };
  if (run.role !== "coordinator") return enter(decided, "finishing", { type: "inspect" });
  return enter({ ...decided, outcome }, "finishing", { type: "finish", outcome });
}

/** Applies the decision to a prepared branch. A branch that is still prepared confirms that the decision is valid. */
function onPreparedBranch(run: Run, to: string): Run {
  const outcome = run.proposal;
  const decisions = run.outcome === null ? toAll(run, { type: "decide", outcome }) : [];
  return { ...run, outcome, pending: [...run.pending, ...decisions, { type: "finish", outcome, to }] };
}

/**
 * Advances the run if its current phase is complete. Records are deleted only after voting has ended and every branch
 * has finished.
 */
function advance(run: Run): Run {
  if (run.pending.length > 0) return run;
  const mayDelete = run.phase === "finishing" && run.role !== "recovery";
  return mayDelete ? enter(run, "deleting", { type: "delete" }) : enter(run, "done");
}

function newRun({ id, participants, createdAt }: RunOptions, role: Run["role"], recipients: readonly string[]): Run {
  return {
    id,
    participants,
    createdAt,
    role,
    recipients,
    phase: "voting",
    pending: [],
    round: FIRST_ROUND,
    latestAttempt: 0,
    proposal: "aborted",
    outcome: null,
  };
}

function enter(run: Run, phase: Phase, ...operations: readonly Operation[]): Run {
  return { ...run, phase, latestAttempt: 0, pending: operations.flatMap((operation) => toAll(run, operation)) };
}

function toAll({ recipients }: Run, operation: Operation): Request[] {
  return recipients.map((to) => ({ ...operation, to }));
}

function headerOf({ participants, createdAt }: Run): RecordHeader {
  return { participants, createdAt };
}
