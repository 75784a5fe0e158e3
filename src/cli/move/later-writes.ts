/** Detects writes to a source that cannot be sealed. */
import type { Store } from "../../client/connection/store.ts";
import { hasCode } from "../../client/context/operation-context.ts";
import { NO_END, rangeRequest } from "../../client/kv/requests.ts";
import { textOf } from "../../shared/wire/byte-string.ts";
import type { LeaseId, WatchEvent } from "../../shared/wire/kv.ts";
import { callError } from "../failure.ts";

/** Throws unless the only changes after `revision` are deletions of keys whose lease has ended. */
export async function requireNoWrites(store: Store, revision: number): Promise<void> {
  const { header } = await store.range(rangeRequest(NO_END, { countOnly: true }));
  if (header.revision === revision) return;
  const range = { key: NO_END, rangeEnd: NO_END, startRevision: revision + 1 };
  try {
    for await (const batch of store.watch({ ...range, prevKv: true, without: [], progress: true })) {
      await requireExpiries(store, batch.events);
      if (batch.revision >= header.revision) return;
    }
  } catch (error) {
    if (!hasCode(error, "COMPACTED")) throw error;
  }
  throw callError(
    `the source has changed since revision ${revision}, and that history is compacted: stop its clients and its automatic compaction`,
  );
}

async function requireExpiries(store: Store, events: readonly WatchEvent[]): Promise<void> {
  const ended = new Set<LeaseId>();
  for (const { type, kv, prevKv } of events) {
    const lease = type === "delete" ? (prevKv?.lease ?? 0n) : 0n;
    if (ended.has(lease)) continue;
    if (lease === 0n || (await store.leaseState(lease, false)).ttlSeconds >= 0) {
      throw callError(
        `a client changed the source's key ${JSON.stringify(textOf(kv.key))} during the copy: stop every client of the source`,
      );
    }
    ended.add(lease);
  }
}
