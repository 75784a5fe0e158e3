/** Sends small writes of task keys to the procedures that notify only interested listeners (`sql/routines/routing.sql`). */

import type { Reply } from "../../../client/connection/store.ts";
import type { OperationContext } from "../../../client/context/operation-context.ts";
import { isError } from "../../../errors.ts";
import type { TxnRequest, TxnResult } from "../../../shared/wire/kv.ts";
import type { Database, Response, Statement } from "../connection/database.ts";
import { isMissing } from "../connection/errors.ts";
import { FlatWrite } from "./flat-write.ts";
import { planOf } from "./plan.ts";
import { txnResult } from "./results.ts";
import type { Routing } from "./routing.ts";

const WRITE_ROUTED: Statement = {
  name: "write_routed",
  isProcedure: true,
  isWrite: true,
  hint: null,
  // A restore or a failover can bring back an earlier version of the schema.
  mayRetry: (cause) => !isMissing(cause),
};
const WRITE_FLAT: Statement = { ...WRITE_ROUTED, name: "write_flat" };

/** Runs a routable request. Returns null if it had no effect, and must be broadcast instead. */
export async function writeRouted(
  database: Database,
  routing: Routing,
  request: TxnRequest,
  ctx: OperationContext,
): Promise<Reply<TxnResult> | null> {
  const call = async (statement: Statement, values: readonly unknown[]): Promise<Response | null> => {
    const { generation } = database.identity;
    const response = await database
      .call(statement, [routing.listener, ...values], ctx)
      .catch((error: unknown) => (isError(error) && isMissing(error.cause) ? null : Promise.reject(error)));
    if (response === null || response.header.revision === 0) return null;
    const payloads = response.body.byteString(response.body.int()).split(" ").slice(1);
    if (generation === database.identity.generation) for (const payload of payloads) routing.receive(payload, true);
    return response;
  };
  const flat = FlatWrite.of(request);
  if (flat !== null) {
    const response = await call(WRITE_FLAT, flat.parameters);
    if (response !== null) return { ...flat.result(response.body, response.header.revision), header: response.header };
    ctx.throwIfDone();
  }
  const plan = planOf(request, true);
  const response = await call(WRITE_ROUTED, plan.parameters);
  if (response !== null)
    return { ...txnResult(plan, response.body, response.header.revision), header: response.header };
  routing.suspend();
  ctx.throwIfDone();
  return null;
}
