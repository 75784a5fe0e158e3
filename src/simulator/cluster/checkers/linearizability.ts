/**
 * Checks that the calls have a total order, consistent with real time, in which etcd's keyspace would return every
 * observed response. Serializable reads are excluded (see `session-guarantees.ts`). So are leased keys, which can be
 * deleted without a call (see `lease-safety.ts`); responses are not checked for those keys.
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
/**
 * The search gives up after this many steps, which take a second or two. The limit is needed because ruling out every
 * order of many calls can take arbitrarily long.
 */
const MAX_STEPS = 50_000;
/** The maximum numbers of calls and orders shown in a counterexample. */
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
 * Tries the order of the log first. The log only suggests which call made each change, and the model still validates
 * that order. All other orders are searched only if it fails.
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

/**
 * Returns the revisions that the log suggests for calls with unknown outcomes, up to the highest revision in any
 * response.
 */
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
  // Also include calls that touch no known key, because they could wrongly report keys that never existed.
  return isWithinScope || (reads | changes | depends) !== 0n;
}

/**
 * Builds a violation that shows the call that fits in no order, the nearby calls on the same keys, and why each
 * attempted order fails.
 */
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
  // Start the context at the second-to-last change of the blamed keys.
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
