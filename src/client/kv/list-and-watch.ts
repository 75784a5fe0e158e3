/**
 * A range of keys and every change of it: what is there now, then each revision that changed it, without end.
 *
 *     range (linearizable, revision r) ──▶ state ──▶ watch from r + 1 ──▶ state ──▶ …
 *        ▲                                               │
 *        └──────(the watch ended with an error: read anew, and tell the difference)
 *
 * Promises: each state was the true one at its revision; states come in order; it goes on through all that passes, and
 * ends with an error for what does not (closed, permission denied). When the past was compacted, changes in between are
 * told as one. The same holds when the cluster is replaced or restored, and the revision may then go back.
 */

import type { ByteString, KeyValue, WatchEvent } from "../../shared/wire/kv.ts";
import { Backoff } from "../connection/backoff.ts";
import { clusterGeneration } from "../connection/cluster-change.ts";
import type { Store, WatchCall } from "../connection/store.ts";
import { hasCode, isRetryable, OperationContext } from "../context/operation-context.ts";
import { rangeRequest } from "./requests.ts";

/** `key` and `rangeEnd` of a request. */
export interface KeyRange {
  readonly key: ByteString;
  readonly rangeEnd: ByteString;
}

/** What a range holds at a revision. */
export interface RangeState {
  readonly revision: number;
  /** The `clusterGeneration` that the revision belongs to. */
  readonly generation: number;
  /** In the order in which they were created or found; the same object each time, brought forward. */
  readonly kvs: ReadonlyMap<ByteString, KeyValue>;
  /** What was changed since the state before; at first: a put for each key. */
  readonly events: readonly WatchEvent[];
}

/** States of a range until `signal` is aborted, which is no error. @param options as for the watch that is in it */
export async function* listAndWatch(
  store: Store,
  range: KeyRange,
  { signal, background = false }: WatchCall = {},
): AsyncGenerator<RangeState, void, undefined> {
  const kvs = new Map<ByteString, KeyValue>();
  const watching = new AbortController();
  using ctx = new OperationContext(store.clock, signal === undefined ? {} : { signal });
  const stop = (): void => watching.abort();
  ctx.signal.addEventListener("abort", stop, { once: true });
  const backoff = new Backoff(store.random);
  const wasClosed = closedSince(store);
  try {
    while (!ctx.isDone) {
      try {
        const generation = clusterGeneration(store);
        const { kvs: found, header } = await ctx.race(store.range(rangeRequest(range.key, range), ctx.callOptions()));
        if (generation !== clusterGeneration(store)) continue;
        const { revision } = header;
        const events = reconcile(kvs, found, revision);
        yield { revision, generation, kvs, events };
        // No watch was open to report a change of cluster while the consumer ran.
        if (generation !== clusterGeneration(store)) continue;
        const request = { ...range, startRevision: revision + 1, prevKv: false, without: [], progress: false };
        for await (const batch of store.watch(request, { signal: watching.signal, background })) {
          backoff.reset();
          if (batch.events.length === 0) continue;
          for (const event of batch.events) applyEvent(kvs, event);
          yield { revision: batch.revision, generation, kvs, events: batch.events };
        }
        if (store.state.is === "closed") return;
      } catch (error) {
        if (ctx.isDone || wasClosed()) return;
        if (!isRetryable(error) && !hasCode(error, "COMPACTED")) throw error;
        await ctx.sleep(backoff.next()).catch(() => undefined);
      }
    }
  } finally {
    stop();
  }
}

/**
 * Tells whether a store was closed since, as it was told: whoever is told of changes hears no error then, at whatever moment.
 */
export function closedSince(store: Store): () => boolean {
  const before = store.state;
  return () => before.is !== "closed" && store.state.is === "closed" && store.state.error === null;
}

/** Brings a map forward by one event. */
export function applyEvent(kvs: Map<ByteString, KeyValue>, { type, kv }: WatchEvent): void {
  if (type === "put") kvs.set(kv.key, kv);
  else kvs.delete(kv.key);
}

/** Compares every field, because a restored cluster may reuse a revision for another write. */
function isSame(a: KeyValue, b: KeyValue): boolean {
  return (
    a.modRevision === b.modRevision &&
    a.createRevision === b.createRevision &&
    a.version === b.version &&
    a.lease === b.lease &&
    a.value === b.value
  );
}

/** Brings `kvs` to what was found, and says what that changed. */
function reconcile(kvs: Map<ByteString, KeyValue>, found: readonly KeyValue[], revision: number): WatchEvent[] {
  const events: WatchEvent[] = [];
  const foundKeys = new Set(found.map(({ key }) => key));
  for (const [key, kv] of kvs) {
    if (foundKeys.has(key)) continue;
    const tombstone = { ...kv, createRevision: 0, modRevision: revision, version: 0, value: "", lease: 0n };
    events.push({ type: "delete", kv: tombstone, prevKv: kv });
  }
  for (const kv of found) {
    const before = kvs.get(kv.key) ?? null;
    if (before === null || !isSame(before, kv)) events.push({ type: "put", kv, prevKv: before });
  }
  for (const event of events) applyEvent(kvs, event);
  return events;
}
