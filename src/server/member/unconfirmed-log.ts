/**
 * Rebuilds the keyspace from the whole recovered log, for snapshots taken without a quorum. A restarted member applies
 * most of its log only after a leader confirms it. If the quorum is permanently lost, that never happens, and a
 * snapshot of the applied state would silently lack acknowledged writes.
 */
import type { Clock } from "../../environment.ts";
import type { GroupStorage } from "../persistence/storage.ts";
import type { Replica } from "../replica/interface.ts";
import type { Keyspace } from "../state-machine/keyspace.ts";
import { replayLog } from "./read-data-directory.ts";

/**
 * Returns a function that replays the whole recovered log and caches the resulting keyspace. That function resolves to
 * null if the log is empty or the member has had a leader since it started. Must be called before the replica starts.
 */
export function unconfirmedLog(replica: Replica, storage: GroupStorage, clock: Clock): () => Promise<Keyspace | null> {
  let { entries } = storage.recovered;
  let state: Promise<Keyspace> | null = null;
  const unsubscribe = replica.onStatusChange(() => {
    if (replica.status().engine.leader === 0n) return;
    entries = [];
    state = null;
    unsubscribe();
  });
  const replay = async (): Promise<Keyspace> => {
    const recovered = entries;
    try {
      // The member may have written a newer snapshot since it started. `replayLog` closes the reader.
      const reader = await storage.openSnapshot();
      const snapshot = reader?.meta ?? null;
      const log = { snapshot, entries: recovered.filter(({ index }) => index > (snapshot?.index ?? 0)) };
      return (await replayLog(clock, { openSnapshot: async () => reader }, log)).keyspace;
    } catch (error) {
      state = null;
      throw error;
    }
  };
  return async () => {
    if (entries.length > 0) state ??= replay();
    return await state;
  };
}
