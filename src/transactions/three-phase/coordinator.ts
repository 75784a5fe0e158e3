/** Starts a client's three-phase transactions. They need no session, and store no decision in the client's cluster. */

import { hasCode, type OperationContext } from "../../client/context/operation-context.ts";
import type { Attempt, Commit, CommitRequest } from "../coordinator/attempt.ts";
import type { CoordinatorId } from "../coordinator/coordinator-id.ts";
import type { OutcomeLog } from "../coordinator/outcome-log.ts";
import { voteFailure } from "../coordinator/participant-adapter.ts";
import type { RecordedVote } from "../coordinator/records.ts";
import type { CommitResult } from "../coordinator/two-phase-run.ts";
import { isThreePhaseOf, threePhaseName } from "../names.ts";
import type { TransactionName } from "../participant.ts";
import { CALL_TIMEOUT_MS, type Ports } from "./calls.ts";
import { CoordinatorRun } from "./coordinator-run.ts";
import { Deletions } from "./deletions.ts";
import { recordsOf } from "./records.ts";

export class ThreePhaseCoordinator {
  readonly #ports: Ports;
  readonly #coordinatorId: CoordinatorId;
  readonly #outcomeLog: OutcomeLog;
  readonly #deletions: Deletions;
  readonly #runs = new Set<CoordinatorRun>();
  #id: bigint | null = null;
  #count = 0;

  constructor(ports: Ports, coordinatorId: CoordinatorId, outcomeLog: OutcomeLog) {
    this.#ports = ports;
    this.#coordinatorId = coordinatorId;
    this.#outcomeLog = outcomeLog;
    this.#deletions = new Deletions(ports.clock);
  }

  async begin(ctx: OperationContext): Promise<Attempt> {
    const coordinatorId = await this.#coordinatorId.getOrCreate(ctx.callOptions());
    this.#id ??= this.#ports.random.uint64();
    this.#count += 1;
    const name = threePhaseName(coordinatorId, this.#id, this.#count);
    return {
      name,
      admit: (participant) => ctx.race(recordsOf(participant).ready(ctx.callOptions())),
      commit: (ballot) => this.#commit(name, ballot),
    };
  }

  /** Whether this client began the transaction. */
  owns(name: TransactionName): boolean {
    return this.#id !== null && isThreePhaseOf(name, this.#id);
  }

  /** Resolves when the running commits have ended and deleted their records. */
  async drain(): Promise<void> {
    this.#deletions.drain();
    await Promise.all([...this.#runs].map(({ driver }) => driver.ended));
  }

  /** Stops the running commits, and leaves it to recovery to finish them. */
  stop(): void {
    for (const { driver } of this.#runs) driver.stop();
  }

  #commit(name: TransactionName, ballot: CommitRequest): Commit {
    const { refused, participants } = ballot;
    if (refused || (participants.length === 1 && participants[0]?.needsVote === false)) return withoutVoting(ballot);
    const run = new CoordinatorRun(this.#ports, name, ballot, this.#deletions);
    this.#runs.add(run);
    void run.driver.ended.then(() => this.#runs.delete(run));
    void this.#auditLateOutcome(name, run);
    return run;
  }

  /** Logs a late outcome, so that a caller that got `OUTCOME_UNKNOWN` can look it up after the records are deleted. */
  async #auditLateOutcome(name: TransactionName, run: CoordinatorRun): Promise<void> {
    if ((await run.decided).outcome !== "unknown") return;
    await run.driver.decided;
    const { outcome } = run.driver.run;
    if (outcome === null) return;
    const at = this.#ports.clock.wallClock();
    this.#outcomeLog.add({ name, outcome, at, by: "coordinator", votes: run.votes, tookMs: null, note: "" });
  }
}

/**
 * Ends a transaction that needs no vote: failed work is already rolled back, and a sole participant commits in one
 * phase.
 */
function withoutVoting({ participants, refused, ctx, voteTimeoutMs }: CommitRequest): Commit {
  const votes: Record<string, RecordedVote> = Object.fromEntries(participants.map(({ name }) => [name, "none"]));
  const decide = async (): Promise<CommitResult> => {
    const [adapter] = participants;
    if (refused || adapter === undefined) return { outcome: "aborted", cause: null };
    try {
      await adapter.commitAlone({ signal: ctx.signal, timeoutMs: voteTimeoutMs });
      votes[adapter.name] = "yes";
      return { outcome: "committed", cause: null };
    } catch (error) {
      if (hasCode(error, "OUTCOME_UNKNOWN")) return { outcome: "unknown", cause: error };
      votes[adapter.name] = "no";
      adapter.abort({ timeoutMs: CALL_TIMEOUT_MS }).catch(() => undefined);
      return { outcome: "aborted", cause: voteFailure(error, ctx.signal) };
    }
  };
  const decided = decide();
  return { votes, decided, ended: decided.then(() => undefined) };
}
