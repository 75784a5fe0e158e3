/**
 * Checks that each change has a unique revision, and that revisions never decrease in real time. This applies to every
 * call that goes through the log or reads linearizably, whether or not it changed anything.
 */
import type { Call, HistoryChecker, Violation } from "../history.ts";
import { hasChanged, isSerializable, isSuccessful, type SuccessfulCall } from "./client-calls.ts";
import { callTable, callText, violation } from "./describe.ts";

const NAME = "revisions";

export const revisions: HistoryChecker = {
  name: NAME,
  source: "etcd docs, API guarantees: revisions; Herlihy and Wing 1990, real-time order",
  check({ calls }) {
    const successful = calls.filter(isSuccessful).filter(isOrdered);
    return checkUnique(successful) ?? checkRealTime(successful);
  },
};

/**
 * Returns false for keep-alives and serializable reads. Their headers carry the member's local revision, which may be
 * stale.
 */
function isOrdered({ request }: Call): boolean {
  return request.type !== "leaseKeepAlive" && !isSerializable(request);
}

function isChange({ outcome }: SuccessfulCall): boolean {
  return hasChanged(outcome.result);
}

function checkUnique(calls: readonly SuccessfulCall[]): Violation | null {
  const holders = new Map<number, SuccessfulCall>();
  for (const call of calls) {
    if (!isChange(call)) continue;
    const { revision } = call.outcome;
    const holder = holders.get(revision);
    if (holder !== undefined) {
      const sentence = `revision ${revision} was given to two changes, ${callText(holder)} and ${callText(call)}`;
      return violation(NAME, sentence, callTable([holder, call]));
    }
    holders.set(revision, call);
  }
  return null;
}

/**
 * Checks that a call invoked after another call returned has at least the earlier call's revision. If the later call
 * made a change, its revision must be higher.
 */
function checkRealTime(calls: readonly SuccessfulCall[]): Violation | null {
  const byReturn = [...calls].sort((a, b) => a.returned.order - b.returned.order);
  const byInvocation = [...calls].sort((a, b) => a.invoked.order - b.invoked.order);
  let newest: SuccessfulCall | null = null;
  let returned = 0;
  for (const call of byInvocation) {
    for (; ; returned++) {
      const earlier = byReturn[returned];
      if (earlier === undefined || earlier.returned.order > call.invoked.order) break;
      if (newest === null || earlier.outcome.revision > newest.outcome.revision) newest = earlier;
    }
    if (newest === null) continue;
    const { revision } = call.outcome;
    if (revision > newest.outcome.revision || (revision === newest.outcome.revision && !isChange(call))) continue;
    const sentence =
      `${callText(call)} has revision ${revision}, but was invoked after ` +
      `${callText(newest)} had returned with ${newest.outcome.revision}`;
    return violation(NAME, sentence, callTable([newest, call]));
  }
  return null;
}
