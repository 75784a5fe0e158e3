/**
 * Like `listAndWatch`, for a range that may be large: reads it in pages, and keeps no copy of it. Without a copy there is
 * no difference to report after a failed watch, so the reader must discard its state and is given the range again.
 */
import type { WatchEvent } from "../../shared/wire/kv.ts";
import { Backoff } from "../connection/backoff.ts";
import { clusterGeneration } from "../connection/cluster-change.ts";
import type { Store } from "../connection/store.ts";
import { hasCode, isRetryable, OperationContext } from "../context/operation-context.ts";
import { closedSince, type KeyRange } from "./list-and-watch.ts";
import { rangeRequest } from "./requests.ts";

const PAGE_SIZE = 2_000;

export interface RangeReader {
  /** Called before the first page of each scan. */
  onReset(): void;
  /** Called with a put for each key of a scan, and then with each change. */
  onEvent(event: Pick<WatchEvent, "type" | "kv">): void;
  /** Called after the last page of each scan. */
  onScanned?(): void;
}

/**
 * Resolves when `signal` is aborted or the store is closed.
 * @throws QuorateError if the range cannot be read or watched, and retrying cannot help
 */
export async function scanAndWatch(
  store: Store,
  range: KeyRange,
  reader: RangeReader,
  signal: AbortSignal,
): Promise<void> {
  using ctx = new OperationContext(store.clock, { signal });
  const backoff = new Backoff(store.random);
  const wasClosed = closedSince(store);
  while (!ctx.isDone) {
    try {
      const generation = clusterGeneration(store);
      const revision = await scan(store, range, reader, ctx);
      if (generation !== clusterGeneration(store)) continue;
      reader.onScanned?.();
      const request = { ...range, startRevision: revision + 1, prevKv: false, without: [], progress: false };
      for await (const { events } of store.watch(request, { signal })) {
        backoff.reset();
        for (const event of events) reader.onEvent(event);
      }
      if (store.state.is === "closed") return;
    } catch (error) {
      if (ctx.isDone || wasClosed()) return;
      if (!isRetryable(error) && !hasCode(error, "COMPACTED")) throw error;
      await ctx.sleep(backoff.next()).catch(() => undefined);
    }
  }
}

/** Reads all pages at one revision, and returns it. */
async function scan(
  store: Store,
  { key, rangeEnd }: KeyRange,
  reader: RangeReader,
  ctx: OperationContext,
): Promise<number> {
  for (let revision = 0, limit = PAGE_SIZE; ; ) {
    const request = rangeRequest(key, { rangeEnd, limit, revision });
    const page = await ctx.race(store.range(request, ctx.callOptions())).catch((error: unknown) => {
      if (limit > 1 && hasCode(error, "RESPONSE_TOO_LARGE")) return null;
      throw error;
    });
    if (page === null) {
      limit = Math.ceil(limit / 4);
      continue;
    }
    const { kvs, more, header } = page;
    if (revision === 0) reader.onReset();
    revision ||= header.revision;
    for (const kv of kvs) reader.onEvent({ type: "put", kv });
    if (!more) return revision;
    key = `${kvs.at(-1)?.key}\0`;
  }
}
