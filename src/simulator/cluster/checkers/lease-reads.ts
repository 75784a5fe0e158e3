/**
 * Checks reads of leased keys. Once a lease has been revoked, or a linearizable read has found its key missing, no
 * later linearizable read may return that key unless it was created again. A read of the current state, even a
 * serializable one, must not return the key if the response's header revision is at or after the revocation.
 */
import type { ByteString, KeyValue } from "../../../shared/wire/kv.ts";
import type { History, ReferenceHistory, Violation } from "../history.ts";
import { executedOps, isSerializable, isSuccessfulKv, returnsAllKeys, type SuccessfulKvCall } from "./client-calls.ts";
import { callTable, callText, kvText, quoted, violation } from "./describe.ts";
import { isInRange } from "./key-range.ts";
import type { LeaseTerms } from "./lease-terms.ts";

/** The state of a key as observed by a read of the current revision. `kv` is null if the key was missing. */
interface KeyObservation {
  readonly call: SuccessfulKvCall;
  readonly key: ByteString;
  readonly kv: KeyValue | null;
}

export function checkLeaseReads(
  property: string,
  { calls }: History,
  reference: ReferenceHistory,
  terms: LeaseTerms,
): Violation | null {
  const events = reference.changes.flatMap((change) => change.events);
  const leased = new Set(events.filter(({ kv }) => kv.lease !== 0n).map(({ kv }) => kv.key));
  const absences = new Map<ByteString, KeyObservation[]>();
  const present: KeyObservation[] = [];
  for (const call of calls) {
    if (!isSuccessfulKv(call)) continue;
    for (const observation of observationsOf(call, leased)) {
      if (observation.kv !== null) present.push(observation);
      else if (!isSerializable(call.request))
        absences.set(observation.key, [...(absences.get(observation.key) ?? []), observation]);
    }
  }
  for (const observation of present) {
    const { call, key, kv } = observation;
    if (kv === null || kv.lease === 0n) continue;
    const problem = checkReadAfterRevocation(observation, kv, reference, terms);
    if (problem !== null)
      return violation(property, `${callText(call)} saw ${kvText(kv)}, but ${problem}`, callTable([call]));
    if (isSerializable(call.request)) continue;
    const earlier = absences.get(key)?.find((other) => wasAbsentBefore(other.call, call, kv));
    if (earlier === undefined) continue;
    const sentence = `${callText(call)} saw ${kvText(kv)} after ${callText(earlier.call)} had seen ${quoted(key)} missing`;
    return violation(property, sentence, callTable([earlier.call, call]));
  }
  return null;
}

/**
 * Returns the keys that a call's reads of the current revision returned, and the keys in `leased` that those reads
 * showed to be missing.
 */
function observationsOf(call: SuccessfulKvCall, leased: ReadonlySet<ByteString>): KeyObservation[] {
  return executedOps(call).flatMap((op): KeyObservation[] => {
    if (op.type !== "range" || op.request.revision > 0) return [];
    const { request, response } = op;
    const seen = response.result.kvs.map((kv): KeyObservation => ({ call, key: kv.key, kv }));
    if (!returnsAllKeys(request)) return seen;
    const missing = [...leased].filter((key) => isInRange(key, request) && !seen.some((other) => other.key === key));
    return [...seen, ...missing.map((key): KeyObservation => ({ call, key, kv: null }))];
  });
}

function checkReadAfterRevocation(
  { call }: KeyObservation,
  kv: KeyValue,
  reference: ReferenceHistory,
  terms: LeaseTerms,
): string | null {
  const change = reference.changes[kv.modRevision - 2];
  if (change === undefined) return `the log has no revision ${kv.modRevision}`;
  const term = terms.at(kv.lease, change.committed);
  if (term === null) return `lease ${kv.lease} had not been granted when it was put`;
  const { revoked, revokedRevision } = term;
  if (revoked === null || revokedRevision === null) return null;
  if (call.outcome.revision >= revokedRevision) return `lease ${kv.lease} was revoked at revision ${revokedRevision}`;
  if (revoked.order > call.invoked.order || isSerializable(call.request)) return null;
  return `the revocation of lease ${kv.lease} had been committed before, at ${revoked.at} ms`;
}

/**
 * Returns true if `absent` found the key missing at or after `modRevision`, and returned before `present` was invoked.
 */
function wasAbsentBefore(absent: SuccessfulKvCall, present: SuccessfulKvCall, { modRevision }: KeyValue): boolean {
  return absent.returned.order < present.invoked.order && absent.outcome.revision >= modRevision;
}
