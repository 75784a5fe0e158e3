/** Attributes changes in the log to calls with unknown outcomes. */
import type { Call, CommittedChange } from "../history.ts";
import { maximumMatching } from "./bipartite-matching.ts";
import { isKvRequest, isUnknown, visitOps } from "./client-calls.ts";
import { isInRange } from "./key-range.ts";
import { isSame } from "./key-values.ts";
import { type KeyChange, possibleEffects } from "./kv-execution.ts";
import type { ReferenceStore } from "./reference-store.ts";

/**
 * Assigns a distinct call with an unknown outcome to each change. The result has one element per change, which is null
 * if no suitable call is left. The call must have been invoked before the change was committed, and must be able to
 * have exactly that effect at the change's revision.
 */
export function attribute(
  changes: readonly CommittedChange[],
  calls: readonly Call[],
  store: ReferenceStore,
): readonly (Call | null)[] {
  return maximumMatching(changes, calls.filter(isUnknown), (change, call) => couldMake(call, change, store));
}

function couldMake({ request, invoked }: Call, change: CommittedChange, store: ReferenceStore): boolean {
  if (!isKvRequest(request) || invoked.order > change.committed.order) return false;
  const key = change.events[0]?.kv.key ?? "";
  let touches = false;
  visitOps(request, (op) => {
    if (op.type === "put") touches ||= op.request.key === key;
    if (op.type === "deleteRange") touches ||= isInRange(key, op.request);
  });
  if (!touches) return false;
  const effects = possibleEffects(store.at(change.revision - 1), request, change.revision);
  return effects.some((effect) => isEffect(effect, change));
}

/** Returns true if `changes` match the events of the committed revision exactly and in order. */
export function isEffect(changes: readonly KeyChange[], { events, revision }: CommittedChange): boolean {
  if (changes.length !== events.length) return false;
  return changes.every(({ key, kv }, at) => {
    const event = events[at];
    if (event === undefined || event.kv.key !== key || (kv === null) !== (event.type === "delete")) return false;
    return kv === null ? event.kv.modRevision === revision : isSame(kv, event.kv);
  });
}
