/** Finds the sagas that are stuck, a page at a time. */

import { hasCode } from "../client/context/operation-context.ts";
import { prefixEnd, rangeRequest } from "../client/kv/requests.ts";
import type { CallOptions, Quorate, SagaStatus, SagaType } from "../index.ts";
import type { ByteString, KeyValue } from "../shared/wire/kv.ts";
import { decodeRecord, SagaKeys } from "../transactions/saga/record.ts";
import { PAGE_SIZE, readLiveSagas } from "../transactions/saga/unfinished.ts";
import type { CheckContext } from "./context.ts";
import { listReadable } from "./readable.ts";
import { unindexedStuckSagas } from "./unindexed-sagas.ts";

export interface SagaName {
  readonly kind: "saga" | "tcc";
  readonly type: string;
  readonly id: string;
}

export interface ShownSaga extends SagaName {
  readonly startedAt: number;
  /** The length of its audit log. */
  readonly repairs: number;
}

export interface FoundSaga extends ShownSaga {
  readonly reason: string | null;
  readonly unmatched: boolean;
}

const MAX_ROWS = 100;
/** The most sagas that a page examines. Only those without an owner count, of which a backlog can have many. */
const MAX_SCANNED = 5_000;
/** Whether a definition matches is the same for all sagas of a shape, so this many that are not stuck clear the rest. */
const MAX_PROBES = 3;

export function typeOf(q: Quorate, { kind, type }: SagaName): SagaType<unknown, unknown> {
  return (kind === "tcc" ? q.tcc : q.sagas).type(type);
}

export function statusOf(name: SagaName, { q, call }: CheckContext): Promise<SagaStatus<unknown>> {
  return typeOf(q, name).handle(name.id).printableStatus(false, call);
}

/** @param from the `next` of the previous page, or "" */
export async function findStuckSagas(
  kind: SagaName["kind"],
  from: ByteString,
  context: CheckContext,
): Promise<{ readonly rows: FoundSaga[]; readonly next: ByteString | null; readonly isSearching: boolean }> {
  const { q, call } = context;
  const lookUp = async (name: SagaName): Promise<FoundSaga[]> => {
    const { state, reason, startedAt, audit, unmatched = false } = await statusOf(name, context);
    return state === "stuck" ? [{ ...name, reason, startedAt, repairs: audit.length, unmatched }] : [];
  };
  const stuck: SagaName[] = [];
  const probes = new Map<string, number | "stuck">();
  let [scanned, next] = [0, null as string | null];
  const { byType, isSearching } = await unindexedStuckSagas(q, kind, call);
  for await (const [keys, kv] of candidates(q, kind, byType, from, call)) {
    if (stuck.length === MAX_ROWS || scanned++ === MAX_SCANNED) {
      next = kv.key;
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
  return { rows, next, isSearching };
}

/** Yields the records of the sagas that are stuck or have no owner, starting at the key `from`. */
async function* candidates(
  { store }: Quorate,
  kind: SagaName["kind"],
  unindexed: ReadonlyMap<string, readonly string[]>,
  from: ByteString,
  call: CallOptions,
): AsyncGenerator<readonly [SagaKeys, KeyValue]> {
  for await (const type of listReadable(store, kind, call)) {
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
