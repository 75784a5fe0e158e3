/**
 * Finds what clients have changed in an unfinished copy. Each write of a move takes one revision and raises the marker's
 * version by one, so the history is needed only if the revision has risen further than the version.
 */
import type { Store } from "../../client/connection/store.ts";
import { hasCode } from "../../client/context/operation-context.ts";
import { NO_END, rangeRequest } from "../../client/kv/requests.ts";
import { textOf } from "../../shared/wire/byte-string.ts";
import type { KeyValue, LeaseId, WatchEvent } from "../../shared/wire/kv.ts";

/** A revision up to which the copy has no client's work, and the marker's version at that revision. */
export interface Checkpoint {
  readonly revision: number;
  readonly version: number;
}

/** The marker as it was at `revision`. */
export interface MarkerState {
  readonly marker: KeyValue;
  readonly revision: number;
}

export interface ClientChange {
  /** False if it could also have been the expiry of a lease. */
  readonly isCertain: boolean;
  readonly detail: string;
}

/**
 * Returns a client's first write or deletion after `since`. Ignores the move's own writes, and keys whose lease has
 * ended.
 */
export async function findClientChange(
  store: Store,
  since: Checkpoint,
  { marker, revision }: MarkerState,
): Promise<ClientChange | null> {
  const hasGaps = marker.modRevision - since.revision > marker.version - since.version;
  const start = hasGaps ? since.revision : Math.max(since.revision, marker.modRevision);
  if (start >= revision) return null;
  const range = { key: NO_END, rangeEnd: NO_END, startRevision: start + 1 };
  let checked = start;
  try {
    // A watch can start at the compacted revision, but may lack its deletions and previous values.
    await store.range(rangeRequest(marker.key, { revision: start }));
    for await (const batch of store.watch({ ...range, prevKv: true, without: [], progress: true })) {
      if (batch.revision <= checked) continue;
      // Every revision has an event, so one that the watch skips could hide a deletion.
      if (batch.revision !== checked + 1 || batch.events.length === 0) break;
      const isOwn = batch.events.some(({ kv }) => kv.key === marker.key);
      const change = isOwn ? null : await lastingChange(store, batch.events);
      if (change !== null || ++checked === revision) return change;
    }
  } catch (error) {
    if (!hasCode(error, "COMPACTED")) throw error;
    return { isCertain: false, detail: `it changed after revision ${start}, and that history is compacted` };
  }
  return { isCertain: false, detail: `its history lacks revision ${checked + 1}` };
}

async function lastingChange(store: Store, events: readonly WatchEvent[]): Promise<ClientChange | null> {
  const ended = new Set<LeaseId>();
  for (const { type, kv, prevKv } of events) {
    const leases = type === "put" ? [kv.lease] : [];
    if (type === "delete" || kv.version > 1) leases.push(prevKv?.lease ?? 0n);
    for (const lease of leases) {
      if (ended.has(lease)) continue;
      if (lease === 0n || !(await hasEnded(store, lease))) {
        const action = type === "put" ? "written" : "deleted";
        return { isCertain: true, detail: `the key ${JSON.stringify(textOf(kv.key))} was ${action}` };
      }
      ended.add(lease);
    }
  }
  return null;
}

async function hasEnded(store: Store, lease: LeaseId): Promise<boolean> {
  const { ttlSeconds, grantedTtlSeconds } = await store.leaseState(lease, false);
  // PostgreSQL deletes the keys of a large expired lease in steps. Until the last one, the lease exists with a granted TTL of 0.
  return ttlSeconds < 0 || grantedTtlSeconds === 0;
}

/** Returns the checkpoint of a marker that records none: one of 0.7, or one that was loaded into PostgreSQL. */
export async function impliedCheckpoint(
  store: Store,
  { marker, revision }: MarkerState,
  isPostgres: boolean,
): Promise<Checkpoint> {
  // A load ends one revision after its newest key, which is the marker.
  if (isPostgres) return { revision: marker.createRevision + 1, version: 1 };
  // Raising the revision compacts the history. Start there, if nothing had been written by then.
  let [oldest, readable] = [marker.createRevision, revision];
  while (oldest < readable) {
    const middle = oldest + Math.floor((readable - oldest) / 2);
    try {
      await store.range(rangeRequest(marker.key, { revision: middle }));
      readable = middle;
    } catch (error) {
      if (!hasCode(error, "COMPACTED")) throw error;
      oldest = middle + 1;
    }
  }
  const request = rangeRequest(NO_END, { rangeEnd: NO_END, revision: oldest, keysOnly: true, limit: 2 });
  const { kvs } = await store.range(request);
  return { revision: kvs.length === 1 && kvs[0]?.version === 1 ? oldest : marker.createRevision, version: 1 };
}
