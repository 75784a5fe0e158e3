/** Decides what a page offers for a stuck saga, and defines the routes that retry and cancel one. */

import { type SagaName, type ShownSaga, statusOf, typeOf } from "../../../incidents/stuck-sagas.ts";
import { type Rule, required, type Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { RunningDefinitions } from "../../../transactions/saga/definitions.ts";
import { SagaKeys } from "../../../transactions/saga/record.ts";
import { UnmatchedSagas } from "../../../transactions/saga/unmatched.ts";
import { type Action, action, type Context, changed, type Guard } from "../route.ts";

/** The action that can succeed, or why none can. */
export type SagaOffer = "retry" | "cancel" | "cancelling" | "needsDefinition";

export const KIND: Rule = required(is.oneOf("saga", "tcc"));
export const SAGA: Spec<SagaName> = { kind: KIND, type: required(is.text), id: required(is.text) };
const SHOWN: Spec<ShownSaga> = { ...SAGA, startedAt: required(is.number(0)), repairs: required(is.integer(0)) };

/** Call the result for one stuck saga at a time. It looks for the definitions of each type once. */
export function offersIn({ q, call }: Context): (name: SagaName, unmatched?: boolean) => Promise<SagaOffer> {
  const byType = new Map<string, RunningDefinitions>();
  return async ({ kind, type, id }, unmatched) => {
    const keys = new SagaKeys(type, kind);
    const { record, isCancellable, cancelReason } = await new UnmatchedSagas(q.store, keys).read(id, call);
    if (unmatched && cancelReason !== null) return "cancelling";
    if (unmatched) return isCancellable || record.undoing ? "cancel" : "needsDefinition";
    const definitions = byType.get(keys.records) ?? new RunningDefinitions(q.store, keys, call);
    byType.set(keys.records, definitions);
    const others = await definitions.insteadOf(record.shape);
    // A definition with other steps can continue a compensation.
    return others === null || (record.undoing && others.length > 0) ? "retry" : "needsDefinition";
  };
}

const DIFFERENCES: Record<SagaOffer, string> = {
  retry: "is stuck at a failed step, and can only be retried",
  cancel: "has no matching definition, and can only be cancelled",
  cancelling: "is already being cancelled",
  needsDefinition: "cannot continue until a process defines it",
};

function isOffered(wanted: SagaOffer): Guard<ShownSaga> {
  return async (shown, context) => {
    const { state, startedAt, audit, unmatched } = await statusOf(shown, context);
    if (state !== "stuck" || startedAt !== shown.startedAt || audit.length !== shown.repairs)
      return `the saga ${shown.id} has continued, or was retried or repaired, since it was shown`;
    const offer = await offersIn(context)(shown, unmatched);
    return offer === wanted ? undefined : `the saga ${shown.id} ${DIFFERENCES[offer]}`;
  };
}

export const retrySaga: Action<ShownSaga, null> = action(
  SHOWN,
  isOffered("retry"),
  async (name, { q, call, connection }) => {
    const by = connection?.options.user?.name ?? "dashboard";
    await typeOf(q, name).operations.retry(name.id, { ...call, by, reason: "retried in the dashboard" });
    return null;
  },
);

export const cancelSaga: Action<ShownSaga, null> = action(SHOWN, isOffered("cancel"), async (name, { q, call }) => {
  const handle = typeOf(q, name).handle(name.id);
  if (await handle.cancel({ ...call, reason: "cancelled in the dashboard" })) return null;
  throw changed(`the saga ${name.id} has passed its pivot or finished since it was shown`);
});
