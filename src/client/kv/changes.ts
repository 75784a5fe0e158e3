/** Exposes a watch as a stream of changes. After a transient error, it resumes from the last delivered revision. */

import type { WatchEvent } from "../../shared/wire/kv.ts";
import { Backoff } from "../connection/backoff.ts";
import type { CallOptions, Store } from "../connection/store.ts";
import { isRetryable, OperationContext } from "../context/operation-context.ts";
import { Change, type DecodeOptions } from "./entry.ts";
import { closedSince, type KeyRange } from "./list-and-watch.ts";

/** Options for `Kv.watch`. */
export interface WatchOptions extends Pick<CallOptions, "signal"> {
  /** The first revision to deliver. Default: changes after the watch starts. */
  readonly from?: number;
  /** Includes the previous entry in each change. */
  readonly previous?: boolean;
  /** Event types to filter out. */
  readonly without?: readonly WatchEvent["type"][];
}

export async function* changes<Out>(
  store: Store,
  range: KeyRange,
  decoding: DecodeOptions<Out>,
  { signal, from = 0, previous = false, without = [] }: WatchOptions,
): AsyncGenerator<Change<Out>, void, undefined> {
  using ctx = new OperationContext(store.clock, signal === undefined ? {} : { signal });
  const backoff = new Backoff(store.random);
  const wasClosed = closedSince(store);
  let startRevision = from;
  while (!ctx.isDone) {
    const watch = store.watch(
      { ...range, startRevision, prevKv: previous, without, progress: false },
      { signal: ctx.signal },
    );
    try {
      if (startRevision === 0) startRevision = await ctx.race(watch.ready);
      for await (const { events, revision } of watch) {
        backoff.reset();
        for (const event of events) yield new Change(event, decoding);
        startRevision = revision + 1;
      }
      return;
    } catch (error) {
      if (ctx.isDone || wasClosed()) return;
      if (!isRetryable(error)) throw error;
      await ctx.sleep(backoff.next()).catch(() => undefined);
    }
  }
}
