/** Checks for members that are unreachable or have no leader, and for a lost quorum. */

import { hasCode } from "../client/context/operation-context.ts";
import type { Quorate } from "../index.ts";
import { causeOf, type Finding, GRACE_MS, type Result, wholeSeconds } from "../work/operations.ts";
import { failureOf, withTimeout } from "./bounded.ts";
import { readCluster } from "./cluster.ts";
import type { CheckContext } from "./context.ts";
import { unreachableEndpoints } from "./outage.ts";

const CLUSTER = "The cluster";
const PEER_ADVICE = {
  cause: "peer connections are failing, or a member is too slow for the election timeout",
  remedy: "Check the network between the members' peer URLs, and look for errors in their logs.",
};
const DOWN_ADVICE = {
  cause: "its process has stopped, or this client cannot connect to its client URL",
  remedy: "Start the member, or restore its network connections.",
};

/** By client: what the members last reported, if that was a lost quorum. */
const lostQuorums = new WeakMap<Quorate, { readonly findings: readonly Finding[]; readonly at: number }>();

/** A cluster without a quorum does not always report its status in time, and that must not end its incident. */
export async function checkMembers(context: CheckContext): Promise<Result> {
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
    return [
      {
        ...cluster,
        problem: "does not respond: it has lost its quorum, or this client cannot reach it",
        cause: "no member has reported its status in time",
        remedy: "Start the members that have stopped, and check the network between them and to this client.",
      },
    ];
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
  const needed = Math.floor(voters.length / 2) + 1 - reachable;
  const advice = hasMajority ? PEER_ADVICE : { cause: "too few members respond", remedy: quorumRemedy(down, needed) };
  if (!hasLeader && uncontacted === 0)
    add(CLUSTER, `has no leader, and cannot accept writes until a majority of its members elect one${quorum}`, advice);
  // A member can still name the leader that it last knew.
  else if (!hasMajority && readMs === null) add(CLUSTER, `cannot accept writes${quorum}`, advice);
  for (const { id, name, error } of members) {
    if (error !== null)
      add(`Member ${name || id}`, `is unreachable: ${error}`, { variant: "unreachable", ...DOWN_ADVICE });
    // Without a majority, a healthy member has no leader either.
    else if (leaderless.includes(id) && hasMajority)
      add(
        `Member ${name || id}`,
        "reports no leader. Check its peer connections before you restart another member",
        PEER_ADVICE,
      );
  }
  return { findings, unknown: uncontacted > 0 ? `${uncontacted} of ${members.length} were not contacted` : null };
}

function quorumRemedy(down: readonly string[], needed: number): string {
  const list = (type: Intl.ListFormatType): string => new Intl.ListFormat("en", { type }).format(down);
  const members = needed === 1 ? list("disjunction") : `${needed} of ${list("conjunction")}`;
  return `Start ${members}. If a member is running, restore its network connections. Do not restart a member that responds.`;
}
