/** Lists and watches records. Neither waits for prepared transactions, so both see one store's commits as they are applied. */
import { OperationContext } from "../../client/context/operation-context.ts";
import { closedSince, listAndWatch } from "../../client/kv/list-and-watch.ts";
import { prefixRange } from "../../client/kv/requests.ts";
import { scanValues } from "../../client/kv/value-scan.ts";
import type { ByteString } from "../../shared/wire/kv.ts";
import { readPatiently, type StoredType } from "./read.ts";
import { refuseIfSpread } from "./snapshot.ts";

/** Yields the records in the order of their escaped keys. Each page is read at the latest revision. */
export async function* listRecords(
  state: StoredType,
  prefix: string,
  ctx: OperationContext,
): AsyncGenerator<{ readonly key: string; readonly value: ByteString }, void, undefined> {
  const { store, keys } = state;
  refuseIfSpread(await readPatiently(state, [], ctx), ctx.what);
  for await (const { kvs } of scanValues(store, prefixRange(keys.state(prefix)), {}, () => ctx.callOptions())) {
    for (const { key, value } of kvs) yield { key: keys.keyOfState(key), value };
  }
  // Records may have moved during the scan.
  refuseIfSpread(await readPatiently(state, [], ctx), ctx.what);
}

/** Yields the record at once, and then the latest after each change, until `signal` is aborted or the client closes. */
export async function* watchRecord(
  state: StoredType,
  key: string,
  subject: string,
  signal: AbortSignal,
): AsyncGenerator<ByteString | null, void, undefined> {
  const range = { key: state.keys.state(key), rangeEnd: "" };
  const wasClosed = closedSince(state.store);
  const left = new AbortController();
  using ctx = new OperationContext(state.store.clock, {
    signal: AbortSignal.any([signal, left.signal]),
    label: subject,
  });
  let [latest, hasEnded] = [undefined as ByteString | null | undefined, false];
  let changed = Promise.withResolvers<void>();
  // It runs apart from the consumer, so that changes do not queue up behind a slow one.
  const follow = async (): Promise<void> => {
    try {
      for await (const { kvs } of listAndWatch(state.store, range, { signal: ctx.signal })) {
        const record = kvs.get(range.key)?.value ?? null;
        if (record === null) refuseIfSpread(await readPatiently(state, [], ctx), subject);
        latest = record;
        changed.resolve();
      }
    } catch (error) {
      if (!ctx.isDone && !wasClosed()) throw error;
    } finally {
      hasEnded = true;
      changed.resolve();
    }
  };
  const following = follow();
  following.catch(() => undefined);
  try {
    for (await changed.promise; !hasEnded && !ctx.isDone; await changed.promise) {
      changed = Promise.withResolvers();
      if (latest !== undefined) yield latest;
    }
    await following;
  } finally {
    left.abort();
  }
}
