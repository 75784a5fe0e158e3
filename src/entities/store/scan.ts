/** Lists and watches records. Neither waits for prepared transactions, so both see one store's commits as they are applied. */
import { clusterGeneration } from "../../client/connection/cluster-change.ts";
import { OperationContext } from "../../client/context/operation-context.ts";
import { closedSince } from "../../client/kv/list-and-watch.ts";
import { getOp, prefixRange } from "../../client/kv/requests.ts";
import { scanValues } from "../../client/kv/value-scan.ts";
import type { ByteString } from "../../shared/wire/kv.ts";
import { readPatiently, type StoredType } from "./read.ts";
import { RecordFeed, type RecordFeeds, type Version } from "./record-feed.ts";
import type { Found } from "./shared-reads.ts";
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

/**
 * Yields the record at once, and then the latest after each change, until `signal` is aborted or the client closes.
 * @param feeds those of the client's other watches
 */
export async function* watchRecord(
  state: StoredType,
  key: string,
  subject: string,
  signal: AbortSignal,
  feeds: RecordFeeds = new Map(),
): AsyncGenerator<ByteString | null, void, undefined> {
  const { store } = state;
  const stateKey = state.keys.state(key);
  const wasClosed = closedSince(store);
  using ctx = new OperationContext(store.clock, { signal, label: subject });
  let feed: RecordFeed | undefined;
  try {
    // A feed that is already running can be behind a call that has returned, so each watch starts with its own read.
    let generation: number;
    let found: Found;
    do {
      generation = clusterGeneration(store);
      found = await readPatiently(state, [getOp(stateKey)], ctx);
    } while (generation !== clusterGeneration(store));
    const [kvs = []] = found.kvs;
    const { revision } = found;
    if (kvs.length === 0) refuseIfSpread(found, subject);
    feed = RecordFeed.join(feeds, store, stateKey, { kvs, revision }, ctx);
    for (let seen: Version | null = { value: kvs[0]?.value ?? null, generation, revision }; seen !== null;) {
      yield seen.value;
      seen = await feed.after(seen, ctx);
      if (seen?.value === null) refuseIfSpread(await readPatiently(state, [], ctx), subject);
    }
  } catch (error) {
    if (!ctx.isDone && !wasClosed()) throw error;
  } finally {
    feed?.leave(ctx);
  }
}
