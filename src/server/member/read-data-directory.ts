/** Reads the state of a permanently stopped member from its data directory. */

import type { Clock, Environment } from "../../environment.ts";
import { EntryKind } from "../consensus/engine.ts";
import { readDirectory } from "../persistence/read-directory.ts";
import type { Recovered } from "../persistence/storage.ts";
import { Applier, loadKeyspace, type SnapshotSource } from "../replica/applier.ts";
import { Keyspace } from "../state-machine/keyspace.ts";
import { GROUP } from "./member-options.ts";

export interface DataDirectory {
  readonly keyspace: Keyspace;
  /** Human-readable descriptions of damaged or missing data. Empty if the directory is intact. */
  readonly findings: readonly string[];
  /**
   * Why `keyspace` may lack acknowledged writes: the member has lost some, the end of its log is in doubt, or it has not
   * caught up with the entry that added it. A torn tail is not a loss.
   */
  readonly loss: "damaged" | "doubt" | "not joined" | null;
}

/**
 * Rebuilds the keyspace from everything on disk, including entries that are not known to be committed. There is no
 * quorum left to confirm them, and the last entries may contain acknowledged writes. Does not modify the directory.
 * @throws QuorateError DATA_DIR if the directory is in use or is not a member's data directory
 */
export async function readDataDirectory(environment: Environment, path: string): Promise<DataDirectory> {
  const directory = await readDirectory(environment, path, GROUP);
  try {
    const { identity, recovered, doubt } = directory;
    const { keyspace, skipped } = await replayLog(environment.clock, directory, recovered);
    const { members } = keyspace;
    const hasJoined = members.get(identity.memberId) !== null || members.wasRemoved(identity.memberId);
    const gap = skipped === 0 ? [] : [`ignored ${skipped} unconfirmed entries after a gap in the log`];
    return {
      keyspace,
      findings: [...recovered.findings, ...gap],
      loss: doubt !== null ? "doubt" : recovered.untrusted ? "damaged" : hasJoined ? null : "not joined",
    };
  } finally {
    await directory.close();
  }
}

/**
 * Applies a stored log, committed or not, on top of its snapshot. `skipped` counts the trailing entries that cannot be
 * applied.
 */
export async function replayLog(
  clock: Clock,
  storage: SnapshotSource,
  { snapshot, entries }: Pick<Recovered, "snapshot" | "entries">,
): Promise<{ readonly keyspace: Keyspace; readonly skipped: number }> {
  const ignore = (): void => undefined;
  const applier = new Applier({
    clock,
    storage,
    keyspace: snapshot === null ? new Keyspace() : await loadKeyspace(storage, snapshot),
    snapshot,
    events: {
      isAwaited: () => false,
      batchApplied: ignore,
      entryApplied: ignore,
      membershipApplied: ignore,
      membersChanged: ignore,
      leaseGranted: ignore,
      leaseRevoked: ignore,
      compacting: ignore,
      compacted: ignore,
      installed: ignore,
      failed: ignore,
      wake: ignore,
    },
  });
  // Only Multi-Paxos has gaps: an empty slot, or a value of an older epoch that was never chosen.
  const gap = entries.findIndex(
    ({ kind, epoch }, at) => kind === EntryKind.hole || epoch < ((entries[at - 1] ?? snapshot)?.epoch ?? 0),
  );
  const usable = gap < 0 ? entries : entries.slice(0, gap);
  applier.committed(usable);
  while (applier.run()) applier.sweep(Number.POSITIVE_INFINITY);
  return { keyspace: applier.keyspace, skipped: entries.length - usable.length };
}
