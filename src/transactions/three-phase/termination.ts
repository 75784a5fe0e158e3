/** Recovers one three-phase transaction, as far as the reachable participants allow. */

import { assert } from "../../errors.ts";
import type { TransactionName } from "../participant.ts";
import type { Outcome } from "../protocol/machine.ts";
import type { RecordHeader, RecordRequest } from "../protocol/three-phase/record.ts";
import { type Reply, type Request, type Run, recover } from "../protocol/three-phase/run.ts";
import type { Directory } from "./directory.ts";
import { Driver } from "./driver.ts";
import { contended, misnamed, missingRecord, noMajority, otherOutcomeRequired } from "./errors.ts";
import { RecordAccess, recordsOf } from "./records.ts";

export interface TerminationOptions {
  /** The participant that has the prepared branch or expired record. */
  readonly foundAt: string;
  readonly expired?: boolean;
  /** If set, the run stops when the protocol leads to a different outcome. */
  readonly only?: Outcome;
}

export class Termination {
  /** Resolves when no more progress is possible. Never rejects. */
  readonly ended: Promise<void>;
  readonly errors: unknown[] = [];
  /** The participants whose branches this run has finished. */
  readonly finished: string[] = [];
  readonly #directory: Directory;
  readonly #name: TransactionName;
  readonly #options: TerminationOptions;
  readonly #records: RecordAccess;
  readonly #decided = Promise.withResolvers<void>();
  #driver: Driver | null = null;
  #mayFence = false;

  constructor(directory: Directory, name: TransactionName, options: TerminationOptions) {
    this.#directory = directory;
    this.#name = name;
    this.#options = options;
    this.#records = new RecordAccess(name);
    this.ended = this.#terminate()
      .catch((error: unknown) => void this.errors.push(error))
      .finally(this.#decided.resolve);
  }

  /** Resolves when the outcome is known, or the run has ended. */
  get decided(): Promise<void> {
    return this.#decided.promise;
  }

  get outcome(): Outcome | null {
    return this.#driver?.run.outcome ?? null;
  }

  /** Whether this run sends requests to the participant. */
  covers(participant: string): boolean {
    return this.#driver?.run.recipients.includes(participant) === true;
  }

  async #terminate(): Promise<void> {
    const directory = this.#directory;
    const name = this.#name;
    const { foundAt, expired = false } = this.#options;
    if (expired && !(await directory.trustsAbsence(name))) return;
    const committed = !expired && (await directory.isKnownCommitted(name));
    const record = await directory.call(name, foundAt, (participant, call) => this.#records.read(participant, call));
    if (record === null && !(await directory.isPrepared(name, foundAt))) return;
    const header = record ?? { participants: [], createdAt: Math.round(directory.context.clock.wallClock()) };
    this.#mayFence = expired;
    let driver = await this.#drive(header, committed);
    if (isUndecided(driver.run) && this.#needsFence() && (await directory.trustsAbsence(name))) {
      this.#mayFence = true;
      driver = await this.#drive(header);
    }
    const { run, failures } = driver;
    if (isUndecided(run)) {
      if (!(await directory.isPrepared(name, foundAt))) return;
      throw run.phase === "preempted" ? contended(name) : noMajority(name, run.recipients, failures);
    }
    if (!this.covers(foundAt)) throw misnamed(name, foundAt, run.recipients);
    for (const to of new Set(run.pending.map((request) => request.to))) {
      if (directory.context.participants.has(to)) this.errors.push(failures.get(to));
    }
  }

  /**
   * Returns true if recovery should fence the missing records, which aborts without a majority. This is the last
   * resort, because a participant that is configured with the wrong address also has no record. A pre-commit proves
   * that every participant had a record, so it rules out fencing.
   */
  #needsFence(): boolean {
    const seen = [...this.#records.seen.values()];
    return !this.#mayFence && seen.includes(null) && !seen.some((record) => record?.state === "preCommitted");
  }

  async #drive({ participants, createdAt }: RecordHeader, committed = false): Promise<Driver> {
    const { context } = this.#directory;
    const { foundAt, expired = false, only } = this.#options;
    const id = context.random.uint64().toString(36);
    const run = recover({ id, participants, createdAt, foundAt, expired, committed });
    let permitted = true;
    const driver = new Driver(context, run, {
      send: (request) => this.#send(request),
      persistent: false,
      permits: ({ phase, proposal }) => {
        permitted = only === undefined || proposal === only || phase === "electing" || phase === "preempted";
        return permitted;
      },
    });
    this.#driver = driver;
    driver.start();
    await driver.decided;
    if (this.outcome !== null) this.#decided.resolve();
    await driver.ended;
    if (only !== undefined && !permitted) throw otherOutcomeRequired(this.#name, only);
    return driver;
  }

  async #send(request: Request): Promise<Reply> {
    const directory = this.#directory;
    const name = this.#name;
    const { to } = request;
    assert(request.type !== "prepare", "recovery prepares a branch");
    switch (request.type) {
      case "inspect":
        return await directory.isPrepared(name, to);
      case "finish":
        await directory.call(name, to, (participant, call) =>
          request.outcome === "committed" ? participant.commit(name, call) : participant.abort(name, call),
        );
        this.finished.push(to);
        directory.context.ended?.(name, request.outcome);
        return true;
      case "delete":
        await directory.call(name, to, (participant, call) => recordsOf(participant).delete([name], call));
        return true;
      default:
        return await this.#update(to, request);
    }
  }

  #update(to: string, request: RecordRequest): Promise<Reply> {
    return this.#directory.call(this.#name, to, async (participant, call) => {
      const record = this.#records.seen.get(to) ?? (await this.#records.read(participant, call));
      const mayFence = this.#mayFence || to === this.#options.foundAt;
      if (record === null && request.type !== "decide" && !mayFence) throw missingRecord(this.#name, to);
      return await this.#records.apply(participant, request, call);
    });
  }
}

function isUndecided({ phase }: Run): boolean {
  return phase === "electing" || phase === "attempting" || phase === "preempted";
}
