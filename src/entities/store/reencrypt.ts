/**
 * Stores a type's records and call results in the form that its codec now writes. It changes no plain text, so it needs no
 * place in a key's queue, and a repeated or late write does no harm.
 */
import { Backoff } from "../../client/connection/backoff.ts";
import { hasCode, type OperationContext } from "../../client/context/operation-context.ts";
import { comparison, prefixRange, putOp } from "../../client/kv/requests.ts";
import { senderTo, writeConditionally } from "../../client/kv/unlocked-write.ts";
import { scanValues } from "../../client/kv/value-scan.ts";
import type { KeyValue, TxnRequest } from "../../shared/wire/kv.ts";
import { describeEntity } from "../core/errors.ts";
import type { EntityCodec } from "./entity-codec.ts";
import { isTransient, storeError } from "./read.ts";
import type { EntityTypeState } from "./type-state.ts";

/** The values of a page are written concurrently. */
const PAGE_KEYS = 32;

/** Returns how many values it has converted. One that another client writes meanwhile keeps that client's form. */
export async function reencryptAll(state: EntityTypeState, codec: EntityCodec, ctx: OperationContext): Promise<number> {
  const { store, keys } = state;
  const convert = async ({ key, value, modRevision, lease }: KeyValue): Promise<boolean> => {
    // The marker of a message is empty.
    if (value === "" || codec.isCurrent(value)) return false;
    const subject = `${describeEntity(state.name, keys.entityOf(key))}: reencrypt()`;
    const success = [putOp(key, codec.encrypt(codec.decrypt(value, subject)), lease)];
    // In a restored cluster, the revision can belong to another value.
    const compare = [comparison(key, { modRevision }), comparison(key, { value })];
    return await writePatiently(state, { compare, success, failure: [] }, subject, ctx);
  };
  let count = 0;
  for (const prefix of [keys.states, keys.calls, keys.taskCalls]) {
    const pages = scanValues(store, prefixRange(prefix), { maxPage: PAGE_KEYS }, () => ctx.callOptions());
    for await (const { kvs } of pages) count += (await Promise.all(kvs.map(convert))).filter(Boolean).length;
  }
  return count;
}

async function writePatiently(
  state: EntityTypeState,
  request: TxnRequest,
  subject: string,
  ctx: OperationContext,
): Promise<boolean> {
  for (const backoff = new Backoff(state.store.random); ; await ctx.sleep(backoff.next())) {
    try {
      return (await writeConditionally(senderTo(state.store), request, ctx.callOptions())).result.succeeded;
    } catch (error) {
      const canRepeat = hasCode(error, "OUTCOME_UNKNOWN") || (isTransient(state, error) && !hasCode(error, "CONFLICT"));
      if (!canRepeat) throw storeError(state, subject, error);
    }
  }
}
