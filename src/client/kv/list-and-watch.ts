/**
 * Lists a key range and then watches it. Yields the current state, followed by a new state for each batch of changes.
 *
 *     range (linearizable, revision r) ──▶ state ──▶ watch from r + 1 ──▶ state ──▶ …
 *        ▲                                               │
 *        └──────(the watch failed: list again, and report the difference)
 *
 * Guarantees: each state is the range's true content at its revision, and states are yielded in order. Transient errors
 * are retried; permanent ones (closed, permission denied) are thrown. After a compaction, the missed changes are merged
 * into one update. The same happens when the cluster is replaced or restored, and the revision may then decrease.
 */

import { BACKGROUND, type BackgroundOption } from "../../shared/arguments/background.ts";
import type { ByteString, KeyValue, WatchEvent } from "../../shared/wire/kv.ts";
import { Backoff } from "../connection/backoff.ts";
import { clusterGeneration } from "../connection/cluster-change.ts";
import type { Store, Watch, WatchCall } from "../connection/store.ts";
import { hasCode, isRetryable, OperationContext } from "../context/operation-context.ts";
import { rangeRequest } from "./requests.ts";

/** A range of keys, as the `key` and `rangeEnd` of an etcd request. */
export interface KeyRange {
  readonly key: ByteString;
  readonly rangeEnd: ByteString;
}

/** Keys that the caller has just read. They have all changes up to `revision`. */
export interface Listing {
  readonly kvs: readonly KeyValue[];
  readonly revision: number;
}

/** The content of a key range at one revision. */
export interface RangeState {
  readonly revision: number;
  /** The `clusterGeneration` that the revision belongs to. */
  readonly generation: number;
  /**
   * The keys, in the order in which they were listed or created. Every state shares this map, which is updated in
   * place.
   */
  readonly kvs: ReadonlyMap<ByteString, KeyValue>;
  /** The changes since the previous state. The first state has a put for each key. */
  readonly events: readonly WatchEvent[];
}

/** Lets a caller learn that the latest state is still current, with `Watch.requestProgress`. */
export interface ProgressListener {
  onWatch(watch: Watch): void;
  /** Called if the range has not changed between the latest state and `revision`. */
  onProgress(revision: number): void;
}

interface ListAndWatchOptions extends WatchCall, BackgroundOption {
  readonly listener?: ProgressListener;
}

/**
 * Yields the states of a range until `signal` is aborted, which ends the iteration without an error. `background` is
 * passed to the underlying watch. With `acceptsEarly`, the guarantees above do not cover the keys that it selects.
 * @param without the kinds of event that the watch leaves out; `kvs` then misses them too
 * @param first the key where the first listing begins, or that listing itself; `kvs` lacks other keys until they change
 */
export async function* listAndWatch(
  store: Store,
  range: KeyRange & { readonly acceptsEarly?: (event: WatchEvent) => boolean },
  { signal, background = false, [BACKGROUND]: yields = false, listener }: ListAndWatchOptions = {},
  without: readonly WatchEvent["type"][] = [],
  first: ByteString | Listing = range.key,
): AsyncGenerator<RangeState, void, undefined> {
  const kvs = new Map<ByteString, KeyValue>();
  const watching = new AbortController();
  using ctx = new OperationContext(store.clock, { ...(signal && { signal }), [BACKGROUND]: yields });
  const stop = (): void => watching.abort();
  ctx.signal.addEventListener("abort", stop, { once: true });
  const backoff = new Backoff(store.random);
  const wasClosed = closedSince(store);
  try {
    while (!ctx.isDone) {
      try {
        const generation = clusterGeneration(store);
        if (typeof first === "string") {
          const request = rangeRequest(first, { rangeEnd: range.rangeEnd });
          const reply = await ctx.race(store.range(request, ctx.callOptions()));
          if (generation !== clusterGeneration(store)) continue;
          first = { kvs: reply.kvs, revision: reply.header.revision };
        }
        const { kvs: found, revision } = first;
        first = range.key;
        const events = reconcile(kvs, found, revision);
        yield { revision, generation, kvs, events };
        // The cluster may have been replaced during the `yield`, when no watch was open to report that. If so, list the
        // range again.
        if (generation !== clusterGeneration(store)) continue;
        const request = { ...range, startRevision: revision + 1, prevKv: false, without, progress: false };
        const watch = store.watch(request, { signal: watching.signal, background });
        listener?.onWatch(watch);
        for await (const batch of watch) {
          backoff.reset();
          if (batch.events.length === 0) {
            listener?.onProgress(batch.revision);
            continue;
          }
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
 * Returns a predicate that is true if the store has been closed deliberately (without an error) since this call.
 * Watches use it to end without an error, regardless of when the store is closed.
 */
export function closedSince(store: Store): () => boolean {
  const before = store.state;
  return () => before.is !== "closed" && store.state.is === "closed" && store.state.error === null;
}

/** Applies one watch event to a map of keys. */
export function applyEvent(kvs: Map<ByteString, KeyValue>, { type, kv }: WatchEvent): void {
  if (type === "put") kvs.set(kv.key, kv);
  else kvs.delete(kv.key);
}

/**
 * Returns true if two entries are equal. Compares every field, because a restored cluster may reuse a revision for
 * another write.
 */
function isSame(a: KeyValue, b: KeyValue): boolean {
  return (
    a.modRevision === b.modRevision &&
    a.createRevision === b.createRevision &&
    a.version === b.version &&
    a.lease === b.lease &&
    a.value === b.value
  );
}

/** Updates `kvs` to match `found`, and returns the differences as watch events. */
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
