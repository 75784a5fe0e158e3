/** Defines the routes that list unfinished distributed transactions, and list and show stuck sagas. */

import { type Outcomes, readOutcomes } from "../../../incidents/outcomes.ts";
import { type FoundSaga, findStuckSagas, type SagaName, statusOf, typeOf } from "../../../incidents/stuck-sagas.ts";
import type { SagaStatus, TransactionView } from "../../../index.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { byteString } from "../../../shared/wire/byte-string.ts";
import { type Context, type Query, query } from "../route.ts";
import { escapeBytes, unescapeBytes } from "./escaped-bytes.ts";
import type { Paged } from "./key-tree.ts";
import { KIND, offersIn, SAGA, type SagaOffer } from "./saga-repairs.ts";

export interface StuckSaga extends FoundSaga {
  /** Set if the request has asked for it. */
  readonly offer?: SagaOffer;
}

const MAX_ROWS = 100;

/** With `outcomes`, it reads the audit log instead. The list asks participants, and must not delay naming one that hangs. */
export const listTransactions: Query<
  { outcomes?: boolean },
  { rows: TransactionView[]; total: number; outcomes?: Outcomes }
> = query({ outcomes: is.boolean }, async ({ outcomes }, context) => {
  if (outcomes === true) return { rows: [], total: 0, outcomes: await readOutcomes(context) };
  const all = await context.q.transactions.list(context.call);
  return { rows: all.slice(0, MAX_ROWS), total: all.length };
});

export const listStuckSagas: Query<
  { kind: SagaName["kind"]; cursor?: string; withOffers?: boolean },
  Paged<StuckSaga> & { isSearching: boolean }
> = query(
  { kind: KIND, cursor: is.text, withOffers: is.exactBoolean },
  async ({ kind, cursor = "", withOffers }, context) => {
    const found = await findStuckSagas(kind, byteString(unescapeBytes(cursor)), context);
    const { rows, isSearching } = found;
    const next = found.next && escapeBytes(Buffer.from(found.next, "latin1"));
    return { rows: withOffers ? await addOffers(rows, context) : rows, next, isSearching };
  },
);

/** The types are examined in parallel, because finding that one has no definition takes half a second. */
async function addOffers(rows: readonly StuckSaga[], context: Context): Promise<StuckSaga[]> {
  const offerOf = offersIn(context);
  const ofType = (sagas: readonly StuckSaga[]): Promise<StuckSaga[]> =>
    Array.fromAsync(sagas, async (saga) => ({ ...saga, offer: await offerOf(saga, saga.unmatched) }));
  return (await Promise.all([...Map.groupBy(rows, ({ type }) => type).values()].map(ofType))).flat();
}

interface SagaView extends SagaStatus<unknown>, Pick<StuckSaga, "offer"> {
  /** When an attempt last failed, in Unix milliseconds. */
  readonly failedAt: number | undefined;
}

export const getSaga: Query<SagaName, SagaView> = query(SAGA, async (name, context) => {
  const events = await typeOf(context.q, name).handle(name.id).history(context.call);
  const failedAt = events.findLast(({ what }) => what === "failed")?.at;
  const status = { ...(await statusOf(name, context)), failedAt };
  return status.state === "stuck" ? { ...status, offer: await offersIn(context)(name, status.unmatched) } : status;
});
