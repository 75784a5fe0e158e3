/** Deletes all keys of one entity. It puts nothing and decodes nothing, so it works in a full store and without the codec. */
import { Backoff } from "../../client/connection/backoff.ts";
import { hasCode, type OperationContext } from "../../client/context/operation-context.ts";
import { deleteOp, deletePrefixOp, isCreatedAt } from "../../client/kv/requests.ts";
import { senderTo, writeConditionally } from "../../client/kv/unlocked-write.ts";
import { outcomeUnknown } from "../../client/session/errors.ts";
import { isTransient, readRecord, type StoredType, storeError } from "./read.ts";

export async function eraseEntity(state: StoredType, key: string, ctx: OperationContext): Promise<void> {
  const { store, keys } = state;
  const success = [deleteOp(keys.state(key)), deletePrefixOp(keys.callsOf(key)), deletePrefixOp(keys.taskCallsOf(key))];
  const backoff = new Backoff(store.random);
  let unsettled: { readonly createRevision: number; readonly error: unknown } | undefined;
  try {
    for (;;) {
      const createRevision = (await readRecord(state, key, ctx))?.createRevision ?? 0;
      // The earlier request may have ended one life of the key, and one call must not end two.
      if (unsettled !== undefined && createRevision > unsettled.createRevision) throw unsettled.error;
      // The condition keeps a delayed request from erasing the key's next life.
      const request = { compare: [isCreatedAt(keys.state(key), createRevision)], success, failure: [] };
      try {
        if ((await writeConditionally(senderTo(store), request, ctx.callOptions())).result.succeeded) return;
      } catch (error) {
        if (hasCode(error, "OUTCOME_UNKNOWN")) unsettled ??= { createRevision, error };
        else if (hasCode(error, "CONFLICT") || !isTransient(state, error)) throw storeError(state, ctx.what, error);
        await ctx.sleep(backoff.next());
      }
    }
  } catch (error) {
    throw unsettled === undefined ? error : outcomeUnknown(ctx.what, error);
  }
}
