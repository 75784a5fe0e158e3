/** Looks for what needs an operator's attention. Each check has bounded reads, and fails independently of the others. */

import { hasCode, OperationContext } from "../client/context/operation-context.ts";
import { surveyOwnership } from "../client/coordination/partitions/ownership.ts";
import { getPrefixOp, readNamed } from "../client/kv/multi-read.ts";
import { checkEntities, withoutEntityTasks } from "../entities/operations.ts";
import { isError } from "../errors.ts";
import type { Quorate } from "../index.ts";
import { OWNERS, SLOTS } from "../transactions/coordinator/records.ts";
import { BRANCHES } from "../transactions/store/layout.ts";
import {
  causeOf,
  type Finding,
  GRACE_MS,
  type Remark,
  type Result,
  WORK_CHECKS,
  wholeSeconds,
} from "../work/operations.ts";
import { readCluster } from "./cluster.ts";
import type { CheckContext } from "./context.ts";
import { isUnauthenticated } from "./context.ts";
import { unreachableEndpoints } from "./outage.ts";
import { readOutcomes } from "./outcomes.ts";
import { MAX_SERVICE_KEYS, missingServices, surveyServices } from "./service-survey.ts";
import { type Sighted, withSightings } from "./sightings.ts";
import { findStuckSagas, type SagaName } from "./stuck-sagas.ts";

export interface Check extends Omit<Result, "findings"> {
  readonly name: string;
  readonly page: string;
  readonly params?: Readonly<Record<string, string>>;
  readonly findings: readonly Sighted[];
  readonly notes: readonly Remark[];
}

/** Shorter than the request's timeout, so that the members are reported while the store is unavailable. */
const TIMEOUT_MS = 5_000;
const IN_DOUBT_MS = 60_000;
const CLUSTER = "The cluster";
const MAX_KEYS = 2_000;
const MAX_FINDINGS = 100;

type Part = (context: CheckContext) => Promise<Result>;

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
  { name: "Entities", page: "entities", parts: [bounded(checkEntities)] },
];

/** By client: what the members last reported, if that was a lost quorum. */
const lostQuorums = new WeakMap<Quorate, { readonly findings: readonly Finding[]; readonly at: number }>();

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

function bounded(part: Part): Part {
  return (context) => withTimeout(part, context).catch(failureOf);
}

async function withTimeout(part: Part, context: CheckContext): Promise<Result> {
  using ctx = new OperationContext(context.q.store.clock, { ...context.call, timeoutMs: TIMEOUT_MS });
  // A check that times out is aborted with the request, once the response is sent.
  return await ctx.race(part(context));
}

function failureOf(error: unknown): Result {
  if (isUnauthenticated(error) || !isError(error)) throw error;
  const { message } = error;
  if (hasCode(error, "PERMISSION_DENIED")) return { findings: [], unknown: null, isDenied: true };
  const unknown = hasCode(error, "TIMEOUT") ? `the store did not respond in ${TIMEOUT_MS / 1_000} s` : message;
  return { findings: [], unknown, hasFailed: true };
}

/** A cluster without a quorum does not always report its status in time, and that must not end its incident. */
async function checkMembers(context: CheckContext): Promise<Result> {
  const { q } = context;
  if (q.store.databaseServer !== undefined) return { findings: [], unknown: null };
  try {
    const result = await withTimeout(readMembers, context);
    if (result.findings.some(({ subject }) => subject === CLUSTER))
      lostQuorums.set(q, { findings: result.findings, at: q.store.clock.now() });
    else lostQuorums.delete(q);
    return result;
  } catch (error) {
    const failure = failureOf(error);
    if (!hasCode(error, "TIMEOUT", "UNAVAILABLE")) return failure;
    return { ...failure, findings: withoutReport(q) };
  }
}

function withoutReport(q: Quorate): Finding[] {
  const cluster = { subject: CLUSTER, graceMs: GRACE_MS };
  const endpoints = unreachableEndpoints(q);
  if (endpoints !== undefined) {
    lostQuorums.delete(q);
    const remedy = "Start these members, or add the endpoint of one that is running.";
    return [{ ...cluster, problem: "cannot be reached", cause: causeOf(endpoints), remedy }];
  }
  const last = lostQuorums.get(q);
  if (last === undefined)
    return [{ ...cluster, problem: "does not respond: it has lost its quorum, or this client cannot reach it" }];
  const age = wholeSeconds(q.store.clock.now() - last.at);
  return last.findings.map((each) => ({ ...each, problem: `${each.problem} (as last reported, ${age} ago)` }));
}

async function readMembers(context: CheckContext): Promise<Result> {
  const { members, leader, readMs, leaderless = [] } = await readCluster(context);
  const findings: Finding[] = [];
  const add = (subject: string, problem: string, rest?: Partial<Finding>): number =>
    findings.push({ subject, problem, graceMs: GRACE_MS, ...rest });
  const hasLeader = leader !== null || members.some(({ status }) => status?.isLeader === true);
  const uncontacted = members.filter(
    ({ id, status, error }) => status === null && error === null && !leaderless.includes(id),
  ).length;
  const voters = members.filter(({ isLearner }) => !isLearner);
  const reachable = voters.filter(({ error }) => error === null).length;
  const hasMajority = 2 * reachable > voters.length;
  const quorum = hasMajority ? "" : `. It has lost its quorum: ${reachable} of ${voters.length} members respond`;
  const down = voters.filter(({ error }) => error !== null).map(({ id, name }) => name || id);
  const advice = hasMajority ? {} : { remedy: quorumRemedy(down, Math.floor(voters.length / 2) + 1 - reachable) };
  if (!hasLeader && uncontacted === 0)
    add(CLUSTER, `has no leader, and cannot accept writes until a majority of its members elect one${quorum}`, advice);
  // A member can still name the leader that it last knew.
  else if (!hasMajority && readMs === null) add(CLUSTER, `cannot accept writes${quorum}`, advice);
  for (const { id, name, error } of members) {
    if (error !== null) add(`Member ${name || id}`, `is unreachable: ${error}`, { variant: "unreachable" });
    // Without a majority, a healthy member has no leader either.
    else if (leaderless.includes(id) && hasMajority)
      add(`Member ${name || id}`, "reports no leader. Check its peer connections before you restart another member");
  }
  return { findings, unknown: uncontacted > 0 ? `${uncontacted} of ${members.length} were not contacted` : null };
}

function quorumRemedy(down: readonly string[], needed: number): string {
  const list = (type: Intl.ListFormatType): string => new Intl.ListFormat("en", { type }).format(down);
  const members = needed === 1 ? list("disjunction") : `${needed} of ${list("conjunction")}`;
  return `Start ${members}. If a member is running, restore its network connections. Do not restart a member that responds.`;
}

async function checkParticipants(context: CheckContext): Promise<Result> {
  const { participants } = await readOutcomes(context);
  const missing = new Set(missingServices(context.q).map(({ name }) => name));
  const findings = participants
    .filter(({ isFailing }) => isFailing)
    .map(({ name, consecutive, lastFailure }) => ({
      subject: `Participant ${name}`,
      problem:
        `has failed its last ${consecutive} transactions` +
        (missing.has(name) ? `, and the service ${name} has no instance` : "") +
        (lastFailure?.error ? `. Latest error: ${lastFailure.error}` : ""),
    }));
  return { findings, unknown: null };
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
    ...(!unmatched && {
      remedy: "Fix the cause and retry the saga, or do the step's work by hand and run quorate saga skip.",
    }),
    params: { kind, type, id },
    ...(unmatched && { graceMs: GRACE_MS }),
  }));
  if (isSearching) return { findings, unknown: "the search for sagas that release 0.10 left stuck has not finished" };
  return { findings, unknown: next === null ? null : "only the first page was read" };
}

async function checkServices(context: CheckContext): Promise<Result> {
  const { services, isTruncated } = await surveyServices(context);
  const findings = [...services].flatMap(([name, instances]): Finding[] => {
    // Draining and maintenance are deliberate.
    const down = instances.filter(({ state }) => state === "down").length;
    if (down === 0 || instances.some(({ state }) => state === "up")) return [];
    const problem = `has no healthy instance (${down} down)`;
    return [{ subject: `Service ${name}`, problem, params: { name }, graceMs: GRACE_MS }];
  });
  return { findings, unknown: isTruncated ? `only the first ${MAX_SERVICE_KEYS} keys were read` : null };
}

async function checkPartitions({ q, call }: CheckContext): Promise<Result> {
  // Throws if the user may not list the sets. The survey would report none.
  await readNamed(q.store, { first: getPrefixOp("partitions/", { limit: 1, keysOnly: true, maxCount: 0 }) }, call);
  const { sets, isTruncated } = await surveyOwnership(q.store, call);
  const findings = sets.flatMap(({ name, count, unowned, failures }): Finding[] => {
    const problems = [
      ...(unowned > 0 ? [`has no owner for ${unowned} of ${count} partitions`] : []),
      ...(failures.size > 0 ? [`has a failing handler for ${failures.size} of ${count} partitions`] : []),
    ];
    if (problems.length === 0) return [];
    const [subject, variant] = [`Partition set ${name}`, `${unowned > 0} ${failures.size > 0}`];
    return [{ subject, problem: problems.join(", and "), variant, params: { name }, graceMs: GRACE_MS }];
  });
  return { findings, unknown: isTruncated ? `only the first ${sets.length} sets were read` : null };
}
