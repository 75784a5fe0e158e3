/**
 * Checks the lease guarantees: a lease does not expire early, a renewal extends it, and its keys are deleted with it,
 * atomically and permanently.
 *
 * Times are virtual time without drift. A member's clock may run fast by the history's drift, so a lease of `ttl`
 * seconds lasts at least `ttl * (1 - drift)` seconds from the invocation of its last renewal. There is no guarantee
 * that it expires soon afterwards, because a cluster without a leader keeps all its leases.
 */
import type { LeaseId } from "../../../shared/wire/kv.ts";
import type { CommittedLease, History, HistoryChecker, ReferenceHistory, Violation } from "../history.ts";
import { isRefused, isSuccessful, type SuccessfulCall } from "./client-calls.ts";
import { callTable, callText, quoted, violation } from "./describe.ts";
import { checkLeaseReads } from "./lease-reads.ts";
import { Attachments, LeaseTerms } from "./lease-terms.ts";

const NAME = "lease safety";
/** Tolerance for rounding errors in clock arithmetic. */
export const ROUNDING_MS = 0.001;

export const leaseSafety: HistoryChecker = {
  name: NAME,
  source: "etcd docs, API guarantees: lease APIs; Gray and Cheriton 1989",
  check(history, reference) {
    const terms = new LeaseTerms(reference);
    return (
      checkAttachedKeys(reference, terms) ??
      checkResponses(history, terms) ??
      checkNotEarly(history, reference) ??
      checkLeaseReads(NAME, history, reference, terms)
    );
  },
};

/**
 * Checks that revoking a lease deletes exactly its keys, in one revision, and that no key is attached before the grant
 * or after the revocation.
 */
function checkAttachedKeys(reference: ReferenceHistory, terms: LeaseTerms): Violation | null {
  const attachments = new Attachments();
  const revocations = new Map<number, LeaseId[]>();
  for (const { id, revokedRevision } of reference.leases) {
    if (revokedRevision !== null) revocations.set(revokedRevision, [...(revocations.get(revokedRevision) ?? []), id]);
  }
  for (const change of reference.changes) {
    const { revision, events, revokedLease } = change;
    const { notDeleted, wronglyChanged } = attachments.revocationErrors(change);
    if (notDeleted.length > 0) {
      return violation(
        NAME,
        `lease ${revokedLease} was revoked at revision ${revision}, but ${quoteKeys(notDeleted)} was not deleted`,
      );
    }
    if (wronglyChanged.length > 0) {
      const sentence = `revoking lease ${revokedLease} at revision ${revision} changed ${quoteKeys(wronglyChanged)}, which was not attached to it`;
      return violation(NAME, sentence);
    }
    if (revokedLease !== null && terms.endedAt(revokedLease, revision) === null) {
      return violation(
        NAME,
        `revision ${revision} is marked as revoking lease ${revokedLease}, which was not revoked then`,
      );
    }
    for (const event of events) {
      attachments.apply(event);
      const { key, lease } = event.kv;
      if (event.type === "delete" || lease === 0n) continue;
      const term = terms.at(lease, change.committed);
      if (term === null) {
        return violation(
          NAME,
          `${quoted(key)} was attached to lease ${lease} at ${revision}, before the lease was granted`,
        );
      }
      if (term.revokedRevision !== null && term.revokedRevision < revision) {
        const sentence = `${quoted(key)} was attached to lease ${lease} at ${revision}, but the lease was revoked before`;
        return violation(NAME, `${sentence}, at ${term.revokedRevision}`);
      }
    }
    for (const id of revocations.get(revision) ?? []) {
      const left = attachments.keysOn(id);
      if (left.length > 0) {
        return violation(
          NAME,
          `lease ${id} was revoked at revision ${revision}, but still had ${quoteKeys(left)} attached`,
        );
      }
    }
  }
  return null;
}

/** Checks that acknowledged grants, revocations and renewals agree with the reference history. */
function checkResponses({ calls }: History, terms: LeaseTerms): Violation | null {
  for (const call of calls) {
    if (!isSuccessful(call)) continue;
    const problem = checkResponse(call, terms);
    if (problem !== null)
      return violation(NAME, `${callText(call)} was acknowledged, but ${problem}`, callTable([call]));
  }
  return null;
}

function checkResponse({ request, outcome, invoked, returned }: SuccessfulCall, terms: LeaseTerms): string | null {
  const { result } = outcome;
  if (request.type === "leaseGrant" && result.type === "leaseGrant") {
    const term = terms.of(request.id).find(({ granted }) => isBetween(granted.order, invoked.order, returned.order));
    if (term === undefined) return "no such lease was granted then";
    return term.ttl === result.ttl ? null : `the lease was granted for ${term.ttl} s`;
  }
  if (request.type === "leaseRevoke" && result.type === "leaseRevoke") {
    const term = terms.of(request.id).find(({ revoked }) => revoked !== null && revoked.order < returned.order);
    return term === undefined ? "the lease had not been revoked by then" : null;
  }
  if (request.type === "leaseKeepAlive" && result.type === "leaseKeepAlive") {
    const alive = terms.of(request.id).filter(({ granted }) => granted.order < returned.order);
    if (result.ttl <= 0) {
      const aliveThroughout = alive.find(
        (term) => term.granted.order < invoked.order && !endedBefore(term, returned.order),
      );
      return aliveThroughout === undefined ? null : "the lease was alive all the time";
    }
    return alive.some((term) => !endedBefore(term, invoked.order))
      ? null
      : "the lease had ended before the call was invoked";
  }
  return null;
}

/** Checks that no lease expires before its TTL has elapsed since its grant or last acknowledged renewal. */
function checkNotEarly(history: History, reference: ReferenceHistory): Violation | null {
  for (const lease of reference.leases) {
    const { revoked } = lease;
    if (revoked === null || revokedByClient(history, lease, revoked.order)) continue;
    const renewal = lastRenewal(history, lease, revoked.order);
    const from = Math.max(renewal?.invoked.at ?? 0, lease.granted.at);
    const until = from + 1_000 * lease.ttl * (1 - history.clockDrift);
    if (revoked.at >= until - ROUNDING_MS) continue;
    const since =
      from === renewal?.invoked.at ? `renewed by ${callText(renewal)} at ${from} ms` : `granted at ${from} ms`;
    const sentence = `lease ${lease.id} of ${lease.ttl} s, ${since}, must live until ${until} ms, but ended at ${revoked.at}`;
    return violation(NAME, sentence, renewal === null ? [] : callTable([renewal]));
  }
  return null;
}

/** Returns true if a client's revoke call may have revoked the lease. */
export function revokedByClient({ calls }: History, { id, granted }: CommittedLease, end: number): boolean {
  return calls.some(
    (call) =>
      call.request.type === "leaseRevoke" &&
      call.request.id === id &&
      call.invoked.order < end &&
      (call.returned === null || call.returned.order > granted.order || !isSuccessful(call)) &&
      !isRefused(call),
  );
}

/** Returns the last renewal invoked before `end` that returned a positive TTL, or null if there is none. */
export function lastRenewal({ calls }: History, { id, granted }: CommittedLease, end: number): SuccessfulCall | null {
  let last: SuccessfulCall | null = null;
  for (const call of calls) {
    if (!isSuccessful(call) || call.outcome.result.type !== "leaseKeepAlive" || call.outcome.result.ttl <= 0) continue;
    if (call.request.type !== "leaseKeepAlive" || call.request.id !== id) continue;
    if (call.invoked.order > end || call.returned.order < granted.order) continue;
    if (last === null || call.invoked.order > last.invoked.order) last = call;
  }
  return last;
}

function endedBefore({ revoked }: CommittedLease, order: number): boolean {
  return revoked !== null && revoked.order < order;
}

function isBetween(order: number, from: number, to: number): boolean {
  return order > from && order < to;
}

function quoteKeys(keys: readonly string[]): string {
  return keys.map(quoted).join(", ");
}
