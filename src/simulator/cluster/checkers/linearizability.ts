/**
 * Is there one order of all calls, true to real time, in which etcd's keyspace would have answered each as it was
 * answered? Serializable reads are not part of this (`session-guarantees.ts`), nor are keys on leases, which end without
 * a call (`lease-safety.ts`): what is told of those is passed over.
 */
import type { Call, HistoryChecker, ReferenceHistory, Violation } from "../history.ts";
import { attribute } from "./attribution.ts";
import { hasChanged, isKvRequest, isSerializable, isSuccessful, isUnknown, mayWrite } from "./client-calls.ts";
import { checkCompactedReads } from "./compacted-reads.ts";
import { callTable, callText, violation } from "./describe.ts";
import { KvModel } from "./kv-model.ts";
import type { KvCall } from "./kv-profiles.ts";
import { KvScope } from "./kv-scope.ts";
import { type Attempt, findLinearization } from "./linearization-search.ts";
import { FIRST_REVISION, ReferenceStore } from "./reference-store.ts";

const NAME = "linearizability";
/** Steps of the search before it gives up, a second or two: to rule out all orders of many calls may take any number. */
const MAX_STEPS = 50_000;
/** Calls and orders told in a counter-example. */
const MAX_CALLS = 14;
const MAX_ORDERS = 10;

export const linearizability: HistoryChecker = {
  name: NAME,
  source: "Herlihy and Wing 1990; the search: Wing and Gong 1993, Lowe 2017",
  check({ calls }, reference) {
    return checkCompactedReads(NAME, calls, reference) ?? checkOrder(calls, reference);
  },
};

/**
 * Tries the order of the log first: who made which of its changes is taken from there as a hint, and the model has the
 * last word. Only if that order is wrong, all others are searched for one that is right.
 */
function checkOrder(all: readonly Call[], reference: ReferenceHistory): Violation | null {
  const scope = new KvScope(all);
  const calls = all.filter((call): call is KvCall => isInModel(call, scope));
  const revisions = revisionsInLog(calls, reference);
  const hinted = new KvModel(all, scope, calls, revisions);
  const { contradiction } = hinted.facts;
  if (contradiction !== null) return violation(NAME, contradiction.text, callTable(contradiction.calls));
  const positioned = calls.filter((call) => isSuccessful(call) || revisions.has(call));
  const logOrderVerdict = findLinearization(
    hinted,
    positioned.map((call) => ({
      call,
      invoked: call.invoked.order,
      returned: isSuccessful(call) ? call.returned.order : Number.POSITIVE_INFINITY,
    })),
    MAX_STEPS,
  );
  if (logOrderVerdict.type === "linearizable") return null;
  const model = new KvModel(all, scope, calls);
  const verdict = findLinearization(
    model,
    calls.map((call) => ({
      call,
      invoked: call.invoked.order,
      returned: isSuccessful(call) ? call.returned.order : null,
    })),
    MAX_STEPS,
  );
  if (verdict.type === "linearizable") return null;
  if (verdict.type === "impossible") {
    return counterExample(model, "fits into no order", verdict.order, verdict.attempts);
  }
  const conclusion = `does not fit into the order of the log, nor into any other that was found in ${MAX_STEPS} steps`;
  return counterExample(hinted, conclusion, logOrderVerdict.order, logOrderVerdict.attempts);
}

/** What calls without an answer have made, as it seems, before the last answer that could tell. */
function revisionsInLog(calls: readonly KvCall[], reference: ReferenceHistory): Map<Call, number> {
  const claimed = new Set<number>();
  let newest = FIRST_REVISION;
  for (const call of calls) {
    if (!isSuccessful(call)) continue;
    const { revision, result } = call.outcome;
    if (hasChanged(result)) claimed.add(revision);
    newest = Math.max(newest, revision);
  }
  const unattributed = reference.changes.filter(
    ({ revision, revokedLease }) => revokedLease === null && revision <= newest && !claimed.has(revision),
  );
  const revisions = new Map<Call, number>();
  for (const [at, call] of attribute(unattributed, calls, new ReferenceStore(reference)).entries()) {
    const change = unattributed[at];
    if (call !== null && change !== undefined) revisions.set(call, change.revision);
  }
  return revisions;
}

function isInModel(call: Call, scope: KvScope): call is KvCall {
  const { request } = call;
  if (!isKvRequest(request) || isSerializable(request)) return false;
  if (!isSuccessful(call) && !(isUnknown(call) && mayWrite(request))) return false;
  const { reads, changes, depends, isWithinScope } = scope.footprint(request);
  if (!isSuccessful(call)) return changes !== 0n;
  // Of keys that there never were a call may tell something wrong, too.
  return isWithinScope || (reads | changes | depends) !== 0n;
}

/** The call that fits nowhere, those around it on the same keys, and why each order of them fails. */
function counterExample(
  model: KvModel,
  conclusion: string,
  order: readonly KvCall[],
  attempts: readonly Attempt<KvCall>[],
): Violation {
  const culprit = attempts.find(({ call }) => isSuccessful(call)) ?? attempts[0];
  if (culprit === undefined) return violation(NAME, "there is no order of the calls");
  const parts = culprit.conflict === 0n ? model.touches(culprit.call) : culprit.conflict;
  const tried = new Set(attempts.flatMap(({ call, inserted, witness }) => [call, ...inserted, witness ?? call]));
  const before = order.filter((call) => (model.touches(call) & parts) !== 0n && !tried.has(call));
  // From the last change but one of what is blamed.
  const changes = before.flatMap((call, at) => ((model.changes(call) & parts) === 0n ? [] : [at]));
  const context = before.slice(changes.at(-2) ?? changes.at(-1) ?? -1);
  const shown = [...context.slice(-Math.max(2, MAX_CALLS - tried.size)), ...tried].slice(0, MAX_CALLS);
  const orders = attempts.slice(0, MAX_ORDERS).map(({ inserted, call, reason }) => {
    const ids = [...inserted, call].map(({ id }) => `#${id}`);
    return `${ids.join(", ")}: ${reason}`;
  });
  const more = attempts.length > MAX_ORDERS ? [`and ${attempts.length - MAX_ORDERS} more orders`] : [];
  const sentence = `${callText(culprit.call)} has a response that ${conclusion}: ${culprit.reason}`;
  return violation(NAME, sentence, [
    ...callTable(shown),
    `Orders tried after the first ${order.length} calls, and why each fails:`,
    ...orders,
    ...more,
  ]);
}
