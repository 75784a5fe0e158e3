/** Reads a copy back, and compares it with the backup from which it was written. */
import type { Store } from "../../client/connection/store.ts";
import { getOp, rangeAt } from "../../client/kv/requests.ts";
import { textOf } from "../../shared/wire/byte-string.ts";
import type { KeyValue, LeaseId } from "../../shared/wire/kv.ts";
import { formatCount, type SavedKey } from "../backup/format.ts";
import { countsByVersion, isRegistration, leasesOf, valueWithLeases } from "../backup/key-layouts.ts";
import { pacedBatches } from "../backup/restore.ts";
import { callError } from "../failure.ts";
import { countKeys } from "./marker.ts";
import type { Backup } from "./spool.ts";

/**
 * Returns the number of copied keys. Apart from them, the store must hold only the marker.
 * @param elapsedMs returns the time since before the copy's first lease was granted
 */
export async function verifyCopy(store: Store, { metadata, read }: Backup, elapsedMs: () => number): Promise<number> {
  const mayHaveExpired = (id: LeaseId): boolean => id !== 0n && (metadata.leases.get(id) ?? 0) * 1_000 <= elapsedMs();
  let found = 0;
  for await (const batch of pacedBatches(read(), store.clock)) {
    const { responses } = await store.txn({ compare: [], success: batch.map(({ key }) => getOp(key)), failure: [] });
    for (const [at, saved] of batch.entries()) {
      const [copy] = rangeAt(responses, at).kvs;
      if (copy !== undefined) found++;
      const problem = differenceOf(saved, copy, mayHaveExpired);
      if (problem !== null) throw mismatch(`the key ${JSON.stringify(textOf(saved.key))} ${problem}`);
    }
  }
  const extra = (await countKeys(store)) - 1 - found;
  if (extra > 0) throw mismatch(`it has ${formatCount(extra)} that the source lacks`);
  return found;
}

function differenceOf(
  saved: SavedKey,
  copy: KeyValue | undefined,
  mayHaveExpired: (id: LeaseId) => boolean,
): string | null {
  if (copy === undefined) return isRegistration(saved) || mayHaveExpired(saved.lease) ? null : "is missing";
  if ((saved.lease === 0n) !== (copy.lease === 0n)) return "has gained or lost a lease";
  if (countsByVersion(saved) && saved.version !== copy.version) return "has another version";
  if (saved.value === copy.value) return null;
  // A prepared transaction's value has new lease IDs, and deletes instead of its writes on expired leases.
  if (leasesOf({ ...saved, lease: 0n }).some(mayHaveExpired)) return null;
  return valueWithLeases(saved, () => 0n) === valueWithLeases(copy, () => 0n) ? null : "has another value";
}

function mismatch(problem: string): Error {
  return callError(`the copy differs from the source: ${problem}; stop every client of the target`);
}
