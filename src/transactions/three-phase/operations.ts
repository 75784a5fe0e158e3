/** Lists, shows and resolves three-phase transactions, using only the state of their participants. */

import { invalidArgument } from "../../shared/arguments/check.ts";
import {
  oldestFirst,
  type ResolveOptions,
  type TransactionState,
  type TransactionView,
} from "../coordinator/operations.ts";
import { forEachConcurrently } from "../coordinator/recovery.ts";
import { emptyView } from "../coordinator/views.ts";
import { contradiction } from "../errors.ts";
import { isThreePhase } from "../names.ts";
import type { TransactionName } from "../participant.ts";
import type { Outcome } from "../protocol/machine.ts";
import { recordedOutcome, type ThreePhaseRecord } from "../protocol/three-phase/record.ts";
import type { Directory } from "./directory.ts";
import { alreadyFinished, noResponse } from "./errors.ts";
import { RecordAccess } from "./records.ts";
import { Termination } from "./termination.ts";

/** Looks up a finished transaction in a client's audit log. */
export type AuditLookup = (name: TransactionName) => Promise<TransactionView | null>;

/** What the registered participants report about one transaction. */
interface ParticipantReports {
  readonly records: ReadonlyMap<string, ThreePhaseRecord | null>;
  readonly prepared: readonly string[];
  readonly failures: ReadonlyMap<string, unknown>;
}

export class ThreePhaseOperations {
  readonly #directory: Directory;
  readonly #audited: AuditLookup | undefined;

  constructor(directory: Directory, audited?: AuditLookup) {
    this.#directory = directory;
    this.#audited = audited;
  }

  /** Lists the transactions that have a prepared branch at a reachable participant. */
  async list(): Promise<readonly TransactionView[]> {
    const { names } = this.#directory;
    const lists = await Promise.allSettled(names.map((at) => this.#directory.inDoubt(at)));
    if (lists.every((list) => list.status === "rejected")) throw noResponse(names, lists[0]?.reason);
    const found = new Set(lists.flatMap((list) => (list.status === "fulfilled" ? list.value : [])));
    const views: TransactionView[] = [];
    await forEachConcurrently([...found], async (name) => {
      const reports = await this.#queryParticipants(name);
      if (reports.prepared.length > 0) views.push(viewOf(name, reports));
    });
    return views.sort(oldestFirst);
  }

  async show(name: TransactionName): Promise<TransactionView> {
    return await this.#describe(name, await this.#queryParticipants(name));
  }

  /** Runs the termination protocol, provided that it leads to the requested outcome. */
  async resolve(
    name: TransactionName,
    outcome: Outcome,
    { note = "", without = [] }: ResolveOptions,
  ): Promise<TransactionView> {
    if (without.length > 0) {
      throw invalidArgument(`${name} uses three-phase commit, which always needs a majority: remove "without"`);
    }
    const { prepared } = await this.#queryParticipants(name);
    const runs: Termination[] = [];
    for (const foundAt of prepared) {
      if (runs.some((run) => run.covers(foundAt))) continue;
      const run = new Termination(this.#directory, name, { foundAt, only: outcome });
      runs.push(run);
      await run.ended;
      if (run.outcome === null && run.errors.length > 0) throw run.errors[0];
    }
    const reports = await this.#queryParticipants(name);
    if (runs.some((run) => run.outcome === outcome)) return { ...viewOf(name, reports, outcome), by: "operator", note };
    const view = await this.#describe(name, reports);
    const recorded = outcomeIn(view);
    if (recorded === null) throw nothingFound(name, reports);
    if (recorded !== outcome) throw contradiction(name, recorded);
    return view;
  }

  async #describe(name: TransactionName, reports: ParticipantReports): Promise<TransactionView> {
    const exists = reports.prepared.length > 0 || [...reports.records.values()].some((record) => record !== null);
    const audited = await this.#audited?.(name).catch((error: unknown) => (exists ? null : Promise.reject(error)));
    if (!audited) {
      if (!exists) throw nothingFound(name, reports);
      return viewOf(name, reports);
    }
    const outcome = outcomeIn(audited);
    if (!exists || (outcome !== null && reports.prepared.length === 0)) return { ...audited, protocol: "3pc" };
    const view = viewOf(name, reports, outcome);
    return outcome === null ? view : { ...view, by: audited.by, note: audited.note };
  }

  async #queryParticipants(name: TransactionName): Promise<ParticipantReports> {
    if (!isThreePhase(name)) {
      throw invalidArgument(
        `${JSON.stringify(name)} is not the name of a three-phase transaction: see \`quorate txn list\``,
      );
    }
    const directory = this.#directory;
    const access = new RecordAccess(name);
    const prepared: string[] = [];
    const failures = new Map<string, unknown>();
    const queryAll = (query: (at: string) => Promise<unknown>): Promise<unknown> =>
      Promise.all(directory.names.map((at) => query(at).catch((error: unknown) => failures.set(at, error))));
    await queryAll((at) => directory.call(name, at, (participant, call) => access.read(participant, call)));
    await queryAll(async (at) => {
      if (await directory.isPrepared(name, at)) prepared.push(at);
    });
    return { records: access.seen, prepared: prepared.sort(), failures };
  }
}

function nothingFound(name: TransactionName, { failures }: ParticipantReports): Error {
  return failures.size === 0 ? alreadyFinished(name) : noResponse([...failures.keys()], failures.values().next().value);
}

function outcomeIn({ state }: TransactionView): Outcome | null {
  if (state === "committing" || state === "committed") return "committed";
  return state === "aborted" ? state : null;
}

function viewOf(
  name: TransactionName,
  { records, prepared, failures }: ParticipantReports,
  known: Outcome | null = null,
): TransactionView {
  const header = [...records.values()].find((record) => record !== null && record.participants.length > 0);
  const names = header?.participants ?? [
    ...new Set([...prepared, ...[...records.keys()].filter((at) => records.get(at))]),
  ];
  const found = names.flatMap((at) => records.get(at) ?? []);
  const outcome = known ?? outcomeOf(found, prepared.length > 0);
  const waiting = names.filter((at) => prepared.includes(at) || failures.has(at) || !records.has(at));
  const allAgreed = outcome === "committed" || found.some(({ state }) => state === "preCommitted");
  const undecided: TransactionState = prepared.length > 0 ? "prepared" : "unknown";
  return {
    ...emptyView(name),
    protocol: "3pc",
    state: outcome === "committed" && waiting.length > 0 ? "committing" : (outcome ?? undecided),
    at: found[0]?.createdAt ?? null,
    votes: Object.fromEntries(names.map((at) => [at, allAgreed || prepared.includes(at) ? "yes" : "none"])),
    waiting,
    participants: Object.fromEntries(
      names.map((at) => {
        if (records.has(at)) return [at, records.get(at)?.state ?? "none"];
        return [at, failures.has(at) ? "unreachable" : "unregistered"];
      }),
    ),
  };
}

/**
 * Returns the outcome that these records prove, or null. The proof is a recorded decision, or a majority that
 * pre-committed in the same round. Late requests can recreate deleted records, so a majority counts only if a branch
 * was still prepared after the records were read.
 */
function outcomeOf(records: readonly ThreePhaseRecord[], stillPrepared: boolean): Outcome | null {
  const preCommitted = records.filter(({ state }) => state === "preCommitted");
  const hasMajority = ({ lastAttempt, participants }: ThreePhaseRecord): boolean =>
    preCommitted.filter((other) => other.lastAttempt === lastAttempt).length > participants.length / 2;
  if (stillPrepared && preCommitted.some(hasMajority)) return "committed";
  return records.map(recordedOutcome).find((outcome) => outcome !== null) ?? null;
}
