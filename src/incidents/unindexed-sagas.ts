/**
 * Finds the stuck sagas that release 0.10 has stored without an index entry. The store passes over
 * all finished sagas for that, so a client remembers the result, and spends only a fixed share of its time on searching.
 */

import { hasCode, OperationContext } from "../client/context/operation-context.ts";
import type { CallOptions, Quorate } from "../index.ts";
import { inBackground } from "../shared/arguments/background.ts";
import { SagaKeys } from "../transactions/saga/record.ts";
import { stuckRecordsAnd } from "../transactions/saga/unfinished.ts";
import { listReadable } from "./readable.ts";

type IdsByType = ReadonlyMap<string, readonly string[]>;

interface Search {
  /** The last result. Its sagas may have been repaired since. */
  byType?: IdsByType;
  running?: Promise<void> | undefined;
  /** On the monotonic clock. */
  dueAt: number;
}

/** A search is followed by a pause of this many times its duration. */
const PAUSE_FACTOR = 50;
const MAX_PAUSE_MS = 600_000;
/** How long a request waits for a search, which then continues without it. */
const WAIT_MS = 2_000;
const TIMEOUT_MS = 60_000;
const MAX_IDS = 10_000;

const searches = new WeakMap<Quorate, Record<"saga" | "tcc", Search>>();

/** `isSearching` is set until the client's first search has finished. */
export async function unindexedStuckSagas(
  q: Quorate,
  kind: "saga" | "tcc",
  call: CallOptions,
): Promise<{ readonly byType: IdsByType; readonly isSearching: boolean }> {
  const { clock } = q.store;
  const both = searches.get(q) ?? { saga: { dueAt: clock.now() }, tcc: { dueAt: clock.now() } };
  searches.set(q, both);
  const search: Search = both[kind];
  const startedAt = clock.now();
  const isDue = search.running === undefined && startedAt >= search.dueAt;
  if (isDue) {
    search.running = scan(q, kind)
      .then(({ byType, scanMs }) => {
        search.byType = byType;
        search.dueAt = clock.now() + Math.min(MAX_PAUSE_MS, PAUSE_FACTOR * scanMs);
      })
      .finally(() => (search.running = undefined));
  }
  const { running } = search;
  if (running !== undefined && (isDue || search.byType === undefined)) {
    using ctx = new OperationContext(clock, { ...call, timeoutMs: WAIT_MS });
    // A failed search is reported, and a slow one continues in the background.
    await Promise.race([running, ctx.raceKeepingAlive(running).catch(() => undefined)]);
  }
  return { byType: search.byType ?? new Map(), isSearching: search.byType === undefined };
}

/** `scanMs` leaves out the listing of the types, which is what waits during an outage. */
async function scan({ store }: Quorate, kind: string): Promise<{ byType: IdsByType; scanMs: number }> {
  const call = inBackground({ timeoutMs: TIMEOUT_MS });
  const types = await Array.fromAsync(listReadable(store, kind, call));
  const startedAt = store.clock.now();
  const byType = new Map<string, string[]>();
  for (const type of types) {
    const ids: string[] = [];
    byType.set(type, ids);
    try {
      const keys = new SagaKeys(type, kind);
      for await (const { key } of stuckRecordsAnd(store, keys, [], call))
        if (ids.push(keys.idOf(key)) === MAX_IDS) break;
    } catch (error) {
      // The keys may be application data under a similar prefix.
      if (!(error instanceof URIError) && !hasCode(error, "INVALID_ARGUMENT")) throw error;
    }
  }
  return { byType, scanMs: store.clock.now() - startedAt };
}
