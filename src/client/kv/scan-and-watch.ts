/**
 * Like `listAndWatch`, for a range that may be large: reads it in pages, and keeps no copy of it. Without a copy there is
 * no difference to report after a failed watch, so the reader must discard its state and is given the range again.
 */
import { inBackground } from "../../shared/arguments/background.ts";
import type { WatchEvent } from "../../shared/wire/kv.ts";
import { Backoff } from "../connection/backoff.ts";
import { clusterGeneration } from "../connection/cluster-change.ts";
import type { Store, WatchRequest } from "../connection/store.ts";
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

/** How far a reader has got. Its revision is 0 until a scan is complete. */
export interface WatchPosition {
  revision: number;
  generation?: ReturnType<typeof clusterGeneration>;
}

export interface ScanOptions {
  /** The parts of the range to scan, if the reader ignores the others. */
  readonly parts?: readonly KeyRange[];
  /** Kept up to date. With a copy of it, another call continues without a scan. */
  readonly position?: WatchPosition;
  /** See `WatchRequest`. The events of one key stay in order, but the reader may get only the latest. */
  readonly acceptsEarly?: WatchRequest["acceptsEarly"] | undefined;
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
  { parts = [range], position = { revision: 0 }, acceptsEarly }: ScanOptions = {},
): Promise<void> {
  using ctx = new OperationContext(store.clock, inBackground({ signal }));
  const backoff = new Backoff(store.random);
  const wasClosed = closedSince(store);
  // Only a database server sends events early.
  const early = acceptsEarly !== undefined &&
    store.databaseServer !== undefined && { acceptsEarly, dropsOvertaken: true };
  while (!ctx.isDone) {
    try {
      const generation = clusterGeneration(store);
      if (position.revision === 0 || position.generation !== generation) {
        position.revision = 0;
        let revision = 0;
        for (const part of parts) revision = await scan(store, part, revision, reader, ctx);
        if (generation !== clusterGeneration(store)) continue;
        Object.assign(position, { revision, generation });
        reader.onScanned?.();
      }
      const request = { ...range, startRevision: position.revision + 1, prevKv: false, without: [], progress: false };
      for await (const { events } of store.watch({ ...request, ...early }, { signal })) {
        if (signal.aborted) return;
        backoff.reset();
        for (const event of events) reader.onEvent(event);
        // An event that may have come early does not show that all earlier ones have come.
        const inOrder = events.findLast((event) => early === false || !early.acceptsEarly(event, true));
        position.revision = inOrder?.kv.modRevision ?? position.revision;
      }
      position.revision = 0;
      if (store.state.is === "closed") return;
    } catch (error) {
      position.revision = 0;
      if (ctx.isDone || wasClosed()) return;
      if (!isRetryable(error) && !hasCode(error, "COMPACTED")) throw error;
      await ctx.sleep(backoff.next()).catch(() => undefined);
    }
  }
}

/** Reads all pages at `revision`, or at the current one if it is 0, and returns that revision. */
async function scan(
  store: Store,
  { key, rangeEnd }: KeyRange,
  revision: number,
  reader: RangeReader,
  ctx: OperationContext,
): Promise<number> {
  for (let limit = PAGE_SIZE; ;) {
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
