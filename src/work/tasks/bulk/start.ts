/** What precedes a bulk cancellation or removal: the inbox, the copies of error texts, and the relays. */

import type { Store } from "../../../client/connection/store.ts";
import type { OperationContext } from "../../../client/context/operation-context.ts";
import { moveInbox } from "../../storage/move-inbox.ts";
import { typesWithCandidates } from "../admin/listing/candidate-types.ts";
import { isUnfinished } from "../admin/listing/filter.ts";
import { sendingTypeOf } from "../format/task/sending-task.ts";
import { removeAllErrorTexts } from "../legacy/error-texts.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import { relaysOf, withdrawRelays } from "./pending-relays.ts";
import { BulkTotals, type Selection } from "./selection.ts";

type Types = readonly TaskTypeContext[];
/** One type, or all. Those are listed after the inbox has been moved, which can create types. */
export type Scope = TaskTypeContext | { readonly store: Store; readTypes(ctx: OperationContext): Promise<Types> };

/** Returns the scope's types, those of them that may have selected tasks, and the count of the withdrawn relays. */
export async function startBulk(
  action: "cancel" | "remove",
  scope: Scope,
  selection: Selection,
  ctx: OperationContext,
): Promise<{ readonly types: Types; readonly candidates: Types; readonly totals: BulkTotals }> {
  const [{ search, shown, onReceipt, sparesCleanupRelays }, totals] = [selection, new BulkTotals(selection)];
  const isAll = "readTypes" in scope;
  const takesUnfinished = action === "cancel" || search.states.some(isUnfinished);
  await moveInbox(
    scope.store,
    ctx,
    takesUnfinished ? undefined : (type) => isAll || type === sendingTypeOf(scope.type),
  );
  const types = isAll ? await scope.readTypes(ctx) : [scope];
  if (action === "remove") await removeAllErrorTexts(types, ctx);
  // An operator has not seen the tasks that have yet to be submitted.
  if (shown === undefined && takesUnfinished) {
    const withdrawal = { action, search, totals, onReceipt, sparesCleanupRelays, ctx };
    await withdrawRelays(isAll ? types : await relaysOf(scope, ctx), withdrawal);
  }
  return { types, candidates: isAll ? await typesWithCandidates(types, search, ctx) : types, totals };
}
