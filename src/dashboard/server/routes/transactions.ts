/** Defines the routes that list unfinished distributed transactions, and list and show stuck sagas. */

import { hasCode } from "../../../client/context/operation-context.ts";
import { listNames } from "../../../client/kv/list-names.ts";
import { prefixEnd, rangeRequest } from "../../../client/kv/requests.ts";
import { type Outcomes, readOutcomes } from "../../../incidents/outcomes.ts";
import { unindexedStuckSagas } from "../../../incidents/unindexed-sagas.ts";
import type { CallOptions, Quorate, SagaStatus, TransactionView } from "../../../index.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { byteString } from "../../../shared/wire/byte-string.ts";
import type { ByteString, KeyValue } from "../../../shared/wire/kv.ts";
import { decodeRecord, SagaKeys } from "../../../transactions/saga/record.ts";
import { PAGE_SIZE, readLiveSagas } from "../../../transactions/saga/unfinished.ts";
import { type Context, type Query, query } from "../route.ts";
import { escapeBytes, unescapeBytes } from "./escaped-bytes.ts";
import type { Paged } from "./key-tree.ts";
import {
  KIND,
  offersIn,
  SAGA,
  type SagaName,
  type SagaOffer,
  type ShownSaga,
  statusOf,
  typeOf,
} from "./saga-repairs.ts";

export interface StuckSaga extends ShownSaga {
  readonly reason: string | null;
  readonly unmatched: boolean;
  /** Set if the request has asked for it. */
  readonly offer?: SagaOffer;
}

const MAX_ROWS = 100;
/** The most sagas that a page examines. Only those without an owner count, of which a backlog can have many. */
const MAX_SCANNED = 5_000;
/** Whether a definition matches is the same for all sagas of a shape, so this many that are not stuck clear the rest. */
const MAX_PROBES = 3;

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
    const { q, call } = context;
    const lookUp = async (name: SagaName): Promise<StuckSaga[]> => {
      const { state, reason, startedAt, audit, unmatched = false } = await statusOf(name, context);
      return state === "stuck" ? [{ ...name, reason, startedAt, repairs: audit.length, unmatched }] : [];
    };
    const stuck: SagaName[] = [];
    const probes = new Map<string, number | "stuck">();
    let [scanned, next] = [0, null as string | null];
    const { byType, isSearching } = await unindexedStuckSagas(q, kind, call);
    for await (const [keys, kv] of candidates(q, kind, byType, byteString(unescapeBytes(cursor)), call)) {
      if (stuck.length === MAX_ROWS || scanned++ === MAX_SCANNED) {
        next = escapeBytes(Buffer.from(kv.key, "latin1"));
        break;
      }
      const saga = unfinishedSaga(kind, keys, kv);
      if (saga === null) continue;
      const group = `${saga.name.type}//${saga.shape}`;
      const probed = probes.get(group) ?? 0;
      if (!saga.isStuck && probed !== "stuck" && probed < MAX_PROBES) {
        probes.set(group, (await lookUp(saga.name)).length > 0 ? "stuck" : probed + 1);
      }
      if (saga.isStuck || probes.get(group) === "stuck") stuck.push(saga.name);
    }
    const rows = (await Promise.all(stuck.map(lookUp))).flat();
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

/** Yields the records of the sagas that are stuck or have no owner, starting at the key `from`. */
async function* candidates(
  { store }: Quorate,
  kind: SagaName["kind"],
  unindexed: ReadonlyMap<string, readonly string[]>,
  from: ByteString,
  call: CallOptions,
): AsyncGenerator<readonly [SagaKeys, KeyValue]> {
  for await (const type of listNames(store, kind, call)) {
    try {
      const keys = new SagaKeys(type, kind);
      if (prefixEnd(keys.records) <= from) continue;
      const start = from > keys.records ? keys.stuck + from.slice(keys.records.length) : keys.stuck;
      const index = rangeRequest(start, {
        rangeEnd: prefixEnd(keys.stuck),
        keysOnly: true,
        limit: MAX_SCANNED + 1,
        maxCount: 0,
      });
      const [{ unowned }, { kvs }] = await Promise.all([readLiveSagas(store, keys, call), store.range(index, call)]);
      const ids = new Set([...kvs.map(({ key }) => keys.idOf(key)), ...(unindexed.get(type) ?? []), ...unowned]);
      const records = [...ids].map((id) => keys.of(id).record).filter((key) => key >= from);
      records.sort();
      for (let at = 0; at < records.length; at += PAGE_SIZE) {
        const batch = records.slice(at, at + PAGE_SIZE);
        const replies = await Promise.all(batch.map((key) => store.range(rangeRequest(key), call)));
        for (const kv of replies.flatMap((reply) => reply.kvs)) yield [keys, kv];
      }
    } catch (error) {
      // The keys may be application data under a similar prefix.
      if (!(error instanceof URIError) && !hasCode(error, "INVALID_ARGUMENT")) throw error;
    }
  }
}

function unfinishedSaga(
  kind: SagaName["kind"],
  keys: SagaKeys,
  { key, value }: KeyValue,
): { name: SagaName; shape: string; isStuck: boolean } | null {
  try {
    const { state, shape } = decodeRecord(key, value);
    if (!["stuck", "running", "compensating"].includes(state) || typeof shape !== "string") return null;
    return { name: { kind, type: keys.type, id: keys.idOf(key) }, shape, isStuck: state === "stuck" };
  } catch {
    // The value is not a saga record, but application data under a similar key.
    return null;
  }
}
