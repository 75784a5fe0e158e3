/** Coordinates the commit of one three-phase transaction, in the process that ran the transaction's work. */

import type { CallOptions } from "../../client/connection/store.ts";
import { assert } from "../../errors.ts";
import type { Commit, CommitRequest } from "../coordinator/attempt.ts";
import { cancelVotesAfterGrace, type ParticipantAdapter } from "../coordinator/participant-adapter.ts";
import type { RecordedVote } from "../coordinator/records.ts";
import type { CommitResult } from "../coordinator/two-phase-run.ts";
import { conflict } from "../errors.ts";
import type { TransactionName } from "../participant.ts";
import type { Outcome } from "../protocol/machine.ts";
import { COORDINATOR_LIMIT_MS } from "../protocol/three-phase/record.ts";
import { coordinate, type Reply, type Request } from "../protocol/three-phase/run.ts";
import { CALL_TIMEOUT_MS, callWithTimeout, type Ports } from "./calls.ts";
import type { Deletions } from "./deletions.ts";
import { Driver } from "./driver.ts";
import { noMajority } from "./errors.ts";
import { RecordAccess } from "./records.ts";

/** How long to wait for an in-flight pre-commit after the caller has timed out or aborted. */
const DECISION_GRACE_MS = 1_000;
/**
 * How long the coordinator keeps retrying after the decision, before it leaves unresponsive participants to recovery.
 */
const FINISH_LIMIT_MS = 60_000;

export class CoordinatorRun implements Commit {
  readonly driver: Driver;
  readonly decided: Promise<CommitResult>;
  readonly applyTimeoutMs: number = CALL_TIMEOUT_MS;
  readonly #ports: Ports;
  readonly #name: TransactionName;
  readonly #ballot: CommitRequest;
  readonly #deletions: Deletions;
  readonly #records: RecordAccess;
  readonly #votes = new Map<string, RecordedVote>();
  readonly #preparing = new Map<string, Promise<unknown>>();
  readonly #creating = new Map<string, Promise<unknown>>();
  readonly #voting = new AbortController();

  constructor(ports: Ports, name: TransactionName, ballot: CommitRequest, deletions: Deletions) {
    this.#ports = ports;
    this.#name = name;
    this.#ballot = ballot;
    this.#deletions = deletions;
    this.#records = new RecordAccess(name);
    for (const adapter of ballot.participants) this.#votes.set(adapter.name, "none");
    const { clock } = ports;
    const startedAt = clock.now();
    const createdAt = Math.round(clock.wallClock());
    const run = coordinate({ id: "coordinator", participants: [...this.#votes.keys()], createdAt });
    this.driver = new Driver(ports, run, {
      send: (request) => this.#send(request),
      persistent: true,
      // The monotonic clock may pause while the machine is suspended, so check the wall clock too.
      permits: () => Math.max(clock.now() - startedAt, clock.wallClock() - createdAt) < COORDINATOR_LIMIT_MS,
    });
    this.driver.stopAfter(COORDINATOR_LIMIT_MS);
    this.driver.start();
    void this.driver.decided.then(() => this.driver.stopAfter(FINISH_LIMIT_MS));
    this.decided = this.#decision();
  }

  get ended(): Promise<void> {
    return this.driver.applied;
  }

  get votes(): Readonly<Record<string, RecordedVote>> {
    return Object.fromEntries(this.#votes);
  }

  get pending(): readonly string[] | undefined {
    const { outcome, pending } = this.driver.run;
    return outcome === null ? pending.map(({ to }) => to) : undefined;
  }

  async #decision(): Promise<CommitResult> {
    const { driver } = this;
    const { ctx } = this.#ballot;
    let cause: unknown = null;
    try {
      await ctx.raceKeepingAlive(driver.decided);
    } catch (reason) {
      cause = reason;
      driver.abandon();
      const grace = Promise.withResolvers<void>();
      const timer = this.#ports.clock.after(DECISION_GRACE_MS, grace.resolve, true);
      await Promise.race([driver.decided, grace.promise]);
      timer.cancel();
    }
    const { outcome, participants } = driver.run;
    if (outcome === "committed") return { outcome, cause: null };
    cancelVotesAfterGrace(this.#ports.clock, this.#preparing.values(), this.#voting);
    if (outcome === null) return { outcome: "unknown", cause: noMajority(this.#name, participants, driver.failures) };
    const [failure = conflict(`recovery in another process aborted ${this.#name}`)] = driver.failures.values();
    return { outcome, cause: cause ?? failure };
  }

  async #send(request: Request): Promise<Reply> {
    const adapter = this.#ballot.participants.find(({ name }) => name === request.to);
    assert(adapter !== undefined && request.type !== "inspect", `a coordinator sends ${request.type} to ${request.to}`);
    switch (request.type) {
      case "prepare": {
        const vote = this.#prepare(adapter);
        this.#preparing.set(adapter.name, vote);
        return await vote;
      }
      case "create": {
        // An abort does not cancel this write. The deletion waits for it, so that no record is left behind.
        const record = this.#records.apply(adapter.participant, request, { timeoutMs: this.#ballot.voteTimeoutMs });
        this.#creating.set(adapter.name, record);
        return await this.#ballot.waits.track(adapter.name, record);
      }
      case "finish":
        await this.#finish(adapter, request.outcome);
        return true;
      case "delete":
        await this.#creating.get(adapter.name)?.catch(() => undefined);
        await this.#deletions.delete(adapter.participant, this.#name);
        return true;
      default:
        return await this.#call(adapter, (call) => this.#records.apply(adapter.participant, request, call));
    }
  }

  async #prepare(adapter: ParticipantAdapter): Promise<true> {
    try {
      const vote = await adapter.prepare({ signal: this.#voting.signal, timeoutMs: this.#ballot.voteTimeoutMs });
      this.#votes.set(adapter.name, vote);
      return true;
    } catch (error) {
      if (!this.#voting.signal.aborted) this.#votes.set(adapter.name, "no");
      throw error;
    }
  }

  async #finish(adapter: ParticipantAdapter, outcome: Outcome): Promise<void> {
    // A branch cannot be rolled back while it prepares.
    await this.#preparing.get(adapter.name)?.catch(() => undefined);
    if (this.#votes.get(adapter.name) === "readOnly") return;
    await this.#call(adapter, (call) => (outcome === "committed" ? adapter.commit(call) : adapter.abort(call)));
  }

  #call<T>({ name }: ParticipantAdapter, send: (call: CallOptions) => Promise<T>): Promise<T> {
    return callWithTimeout(this.#ports.clock, name, CALL_TIMEOUT_MS, send);
  }
}
