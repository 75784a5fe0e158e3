/**
 * Recognizes the keys that need special handling in a backup, such as latch counts, wait queues and prepared
 * transactions. Their state depends on more than the key and its value. See docs/internals/backup.md.
 */

import { hasCode } from "../../client/context/operation-context.ts";
import { isPerWriter } from "../../client/coordination/counter-layout.ts";
import { parseServiceKey } from "../../client/discovery/registry/keys.ts";
import type { ByteString, LeaseId } from "../../shared/wire/kv.ts";
import {
  BRANCHES,
  type BranchRecord,
  type BufferedWrite,
  decodeBranch,
  encodeBranch,
} from "../../transactions/store/layout.ts";
import { countsAttempts } from "../../work/backup.ts";
import type { SavedKey } from "./format.ts";

/**
 * Whether the key's version is used as a counter: of a latch's count-downs, or of a queue message's delivery attempts.
 */
export function countsByVersion(saved: SavedKey): boolean {
  return saved.lease === 0n && (/^latch\/.+\/\/count$/s.test(saved.key) || countsAttempts(saved));
}

/**
 * Returns the name of the wait queue that a holder's or waiter's key belongs to, or null for any other key. Holder and
 * waiter keys are named after their lease and ordered by create revision.
 */
export function waitQueueOf({ key, lease }: SavedKey): ByteString | null {
  if (lease === 0n) return null;
  const at = key.lastIndexOf(BigInt.asUintN(64, lease).toString(16));
  if (at < 0 || !/^[0-9a-f]+(\.\d+)?$/.test(key.slice(at))) return null;
  // Readers and writers of a read-write lock share one queue.
  return key.slice(0, at).split("//")[0] ?? "";
}

/**
 * Whether the key registers a service instance. Live instances re-register automatically, and a restored copy of their
 * key would make that fail with TAKEN.
 */
export function isRegistration({ key, lease }: SavedKey): boolean {
  return lease !== 0n && parseServiceKey(key) !== null;
}

/** Returns the prefix of the per-writer parts that add to this key, or null if it is not a counter's value. */
export function counterPartsOf({ key, value }: SavedKey): ByteString | null {
  return isPerWriter(value) && /^counter\/.+\/\/value$/s.test(key) ? `${key}/` : null;
}

export function isFileEntry({ key }: Pick<SavedKey, "key">): boolean {
  return /^files\/.+\/\/f\//s.test(key);
}

export function isBlockIdCounter({ key }: SavedKey): boolean {
  return /^ids\/.+\/\/next$/s.test(key);
}

/** Returns the key's lease and, for a prepared transaction branch, the leases of its writes. */
export function leasesOf(saved: SavedKey): LeaseId[] {
  const writes = [...(preparedBranch(saved)?.writes.values() ?? [])];
  return [saved.lease, ...writes.map((write) => write?.lease ?? 0n)].filter((id) => id !== 0n);
}

/**
 * Returns the value with its embedded lease IDs replaced. A prepared write on an expired lease becomes a delete, as it
 * would at commit.
 */
export function valueWithLeases(saved: SavedKey, newIdOf: (id: LeaseId) => LeaseId | null): ByteString {
  const branch = preparedBranch(saved);
  if (branch === null) return saved.value;
  const writes = [...branch.writes].map(([key, write]): [ByteString, BufferedWrite] => {
    const lease = newIdOf(write?.lease ?? 0n);
    return [key, write === null || lease === null ? null : { ...write, lease }];
  });
  return encodeBranch({ ...branch, writes: new Map(writes) });
}

function preparedBranch(saved: SavedKey): BranchRecord | null {
  if (!saved.key.startsWith(BRANCHES)) return null;
  try {
    return decodeBranch({ ...saved, modRevision: 0 });
  } catch (error) {
    // The key belongs to another application that uses the same prefix.
    if (hasCode(error, "MALFORMED")) return null;
    throw error;
  }
}
