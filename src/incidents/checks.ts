/** Looks for what needs an operator's attention. Each check has bounded reads, and fails independently of the others. */

import { getPrefixOp, readNamed } from "../client/kv/multi-read.ts";
import { withoutEntityTasks } from "../entities/operations.ts";
import { OWNERS, SLOTS } from "../transactions/coordinator/records.ts";
import { BRANCHES } from "../transactions/store/layout.ts";
import { causeOf, GRACE_MS, type Remark, type Result, WORK_CHECKS } from "../work/operations.ts";
import { bounded, type Part } from "./bounded.ts";
import type { CheckContext } from "./context.ts";
import { checkPartitions, checkServices } from "./coordination.ts";
import { checkReadableEntities } from "./entities.ts";
import { checkMembers } from "./members.ts";
import { readOutcomes } from "./outcomes.ts";
import { missingServices } from "./service-survey.ts";
import { type Sighted, withSightings } from "./sightings.ts";
import { findStuckSagas, type SagaName } from "./stuck-sagas.ts";

export interface Check extends Omit<Result, "findings"> {
  readonly name: string;
  readonly page: string;
  readonly params?: Readonly<Record<string, string>>;
  readonly findings: readonly Sighted[];
  readonly notes: readonly Remark[];
}

const IN_DOUBT_MS = 60_000;
const MAX_KEYS = 2_000;
const MAX_FINDINGS = 100;

const CHECKS: readonly (Pick<Check, "name" | "page" | "params"> & { readonly parts: readonly Part[] })[] = [
  { name: "Members", page: "cluster", parts: [checkMembers] },
  { name: "Transactions", page: "transactions", parts: [checkParticipants, checkTransactions].map(bounded) },
  { name: "Sagas", page: "sagas", parts: [bounded((context) => checkSagas("saga", context))] },
  {
    name: "Try-confirm-cancel",
    page: "sagas",
    params: { kind: "tcc" },
    parts: [bounded((context) => checkSagas("tcc", context))],
  },
  { name: "Services", page: "services", parts: [bounded(checkServices)] },
  { name: "Partitions", page: "partitions", parts: [bounded(checkPartitions)] },
  ...WORK_CHECKS.map(({ name, subject, parts }) => ({ name, page: subject, parts: parts.map(bounded) })),
  { name: "Entities", page: "entities", parts: [bounded(checkReadableEntities)] },
];

export async function runChecks(given: CheckContext): Promise<Check[]> {
  const context = { ...given, names: new Map() };
  const all = await Promise.all(
    CHECKS.map(async ({ parts, ...check }) => ({
      check,
      found: await Promise.all(parts.map((part) => part(context))),
    })),
  );
  const entities = all.find(({ check }) => check.page === "entities")?.found[0];
  return all.map(({ check, found }): Check => {
    const results = found.map((result) => withoutEntityTasks(result, entities));
    const findings = results.flatMap((result) => result.findings);
    const excess = findings.length > MAX_FINDINGS ? `only ${MAX_FINDINGS} of ${findings.length} are tracked` : null;
    const unknown = results.find((result) => result.unknown !== null)?.unknown ?? excess;
    return {
      ...check,
      findings: withSightings(context.q, check.name, findings.slice(0, MAX_FINDINGS), unknown === null),
      notes: results.flatMap(({ notes = [] }) => notes),
      unknown,
      ...(results.some(({ hasFailed }) => hasFailed) && { hasFailed: true }),
      ...(results.some(({ isDenied }) => isDenied) && { isDenied: true }),
    };
  });
}

async function checkParticipants(context: CheckContext): Promise<Result> {
  const { participants, participantCount } = await readOutcomes(context);
  const missing = new Set(missingServices(context.q).map(({ name }) => name));
  const findings = participants
    .filter(({ isFailing }) => isFailing)
    .map(({ name, consecutive, lastFailure }) => ({
      subject: `Participant ${name}`,
      problem:
        `has failed its last ${consecutive} transactions` +
        (missing.has(name) ? `, and the service ${name} has no instance` : ""),
      cause: lastFailure?.error || "the audit log has no error for it",
      remedy:
        "Restore the participant. The transactions that it has failed were aborted, so their callers must repeat them.",
    }));
  const hasMore = findings.length === participants.length && participantCount > participants.length;
  return { findings, unknown: hasMore ? `only ${participants.length} participants were checked` : null };
}

async function checkTransactions({ q, call }: CheckContext): Promise<Result> {
  const ops = [SLOTS, OWNERS, BRANCHES].map((key) => getPrefixOp(key, { countOnly: true, maxCount: MAX_KEYS + 1 }));
  if ((await readNamed(q.store, { ops }, call)).ops.some(({ count }) => count > MAX_KEYS))
    return { findings: [], unknown: `there are more than ${MAX_KEYS} records` };
  const findings = (await q.transactions.list(call))
    .filter(({ at }) => at === null || q.store.clock.wallClock() - at >= IN_DOUBT_MS)
    .map(({ name, state, at, waiting, ownerLives }) => ({
      subject: `Transaction ${name}`,
      problem: `is in doubt (${state})${waiting.length > 0 ? `, and waits for ${waiting.join(", ")}` : ""}`,
      cause: ownerLives ? "its coordinator is running, and has not finished it" : "its coordinator has stopped",
      remedy:
        "Restore its participants, so that it can be recovered. Otherwise see quorate txn show and quorate txn resolve.",
      ...(at === null && { graceMs: IN_DOUBT_MS, isRoutine: ownerLives }),
    }));
  return { findings, unknown: null };
}

async function checkSagas(kind: SagaName["kind"], context: CheckContext): Promise<Result> {
  const { rows, next, isSearching } = await findStuckSagas(kind, "", context);
  const findings = rows.map(({ type, id, reason, unmatched }) => ({
    subject: `${kind === "tcc" ? "Try-confirm-cancel" : "Saga"} ${type} ${id}`,
    problem: unmatched ? "is stuck: no running definition matches it" : "is stuck",
    cause: causeOf(reason),
    remedy: unmatched
      ? "Start a process that defines the saga with the steps that it began with."
      : "Fix the cause and retry the saga, or do the step's work by hand and run quorate saga skip.",
    params: { kind, type, id },
    ...(unmatched && { graceMs: GRACE_MS }),
  }));
  if (isSearching) return { findings, unknown: "the search for sagas that release 0.10 left stuck has not finished" };
  return { findings, unknown: next === null ? null : "only the first page was read" };
}
