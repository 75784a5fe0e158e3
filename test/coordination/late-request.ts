import assert from "node:assert/strict";
import { storeErrors } from "../../src/client/connection/errors.ts";
import type { Store } from "../../src/client/connection/store.ts";
import type { TxnResult } from "../../src/shared/wire/kv.ts";

/**
 * Holds back the first write of `call` that contains `text`, as a paused member would, and expects `OUTCOME_UNKNOWN`.
 * Returns a function that delivers the request, by default through the same store.
 */
export async function delay(
  store: Store,
  call: () => Promise<unknown>,
  text = "",
): Promise<(through?: Store) => Promise<TxnResult>> {
  const txn = store.txn.bind(store);
  let delayed: Parameters<Store["txn"]>[0] | undefined;
  store.txn = (request, options) => {
    const json = JSON.stringify(request, (_, value) => (typeof value === "bigint" ? undefined : value));
    if (!/"type":"(put|deleteRange)"/.test(json) || !json.includes(text)) return txn(request, options);
    delayed = request;
    store.txn = txn;
    return Promise.reject(storeErrors.outcomeUnknown("txn", new Error("the member is paused")));
  };
  await assert.rejects(call(), { code: "OUTCOME_UNKNOWN" });
  const request = delayed ?? assert.fail("the call made no write");
  return (through = store) => through.txn(request);
}
