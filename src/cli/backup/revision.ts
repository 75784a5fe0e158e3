/** Raises the revision of a restore's target, so that its fencing tokens exceed those of every earlier cluster. */
import { setTimeout as sleep } from "node:timers/promises";
import type { Store } from "../../client/connection/store.ts";
import { Kv } from "../../client/kv/kv.ts";
import { GrpcStatus } from "../../errors.ts";
import {
  isRaisedSince,
  LONG_REVISION,
  microseconds,
  type SavedRevision,
  safeRevision,
} from "../../server/member/safe-revision.ts";
import { bumpRevision } from "../../shared/wire/backup-methods.ts";
import { callError, oneLine, usageError } from "../failure.ts";
import { type Admin, hasStatus } from "./admin.ts";

const ATTEMPTS = 3;
const RETRY_MS = 500;

/**
 * Returns `safeRevision`.
 * @param flag the flag that sets the revision manually, for the error message; null if the command has none
 * @throws QuorateError USAGE if the clock is evidently wrong
 */
export function defaultRevision(saved: SavedRevision, nowMs: number, flag: string | null = "--revision"): number {
  const revision = safeRevision(saved, nowMs);
  if (revision !== null) return revision;
  const override = flag === null ? "" : `, or pass ${flag} with a number above every fencing token issued so far`;
  throw usageError(
    `cannot derive a safe revision from the clock (${new Date(nowMs).toISOString()}) for a backup at revision ${saved.revision}: correct the clock${override}`,
  );
}

/** Returns the revision for a restore into a store that is at revision `current`. */
export function automaticRevision(backup: SavedRevision, current: number): number {
  const now = Date.now();
  const revision = defaultRevision(backup, now);
  // A revision this high means that an earlier restore used a 16-digit revision (the time in microseconds). Another
  // cluster may since have been restored in the same way.
  if (current >= LONG_REVISION) return Math.max(revision, microseconds(now));
  return revision;
}

/** Returns the value of `--revision`, if it is 0 or above the backup's revision. */
export function checkedRevision(backup: SavedRevision, revision: number): number {
  if (revision === 0 || revision > backup.revision) return revision;
  throw usageError(`--revision is ${revision}, but the backup is at revision ${backup.revision}: use a higher number`);
}

/**
 * Raises the target's revision. Returns false if the target is etcd, which cannot do that while it runs.
 * @param required whether a missing permission or an unavailable cluster is an error instead of a warning
 */
export async function raiseRevision({ client, warn }: Admin, revision: number, required: boolean): Promise<boolean> {
  try {
    await bump(client, revision);
  } catch (error) {
    if (hasStatus(error, GrpcStatus.unimplemented)) return false;
    const reason = hasStatus(error, GrpcStatus.permissionDenied) ? "that requires the root role" : oneLine(error);
    const message = `cannot raise the revision: ${reason}`;
    if (required)
      throw callError(
        `${message}; nothing was restored. --revision 0 skips this step, but fencing tokens may then go backwards`,
      );
    warn(`FENCING TOKENS MAY GO BACKWARDS if the backup is from another cluster: ${message}`);
  }
  return true;
}

/**
 * Says how to raise etcd to `revision`, or returns null if that is done.
 * @param isAutomatic whether `revision` is derived from the clock, and so is always ahead of an earlier step
 */
export async function etcdStep(
  store: Store,
  backup: SavedRevision,
  revision: number,
  isAutomatic: boolean,
): Promise<string | null> {
  const { revision: current } = await Kv.on(store).if().commit();
  if (current >= revision || (isAutomatic && isRaisedSince(backup, current))) return null;
  return (
    "the keys are restored, but FENCING TOKENS MAY GO BACKWARDS, because etcd cannot raise its revision while it runs. " +
    "Before you start clients, run etcdctl snapshot save FILE, stop all members, and recreate each member's data directory with " +
    `etcdutl snapshot restore FILE --bump-revision ${revision - current} --mark-compacted (plus its --data-dir, --name and --initial-* flags, with a new token). ` +
    "If nothing uses fencing tokens, --revision 0 skips this step"
  );
}

async function bump(client: Admin["client"], revision: number): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    try {
      await client.call(bumpRevision, { revision: BigInt(revision) });
      return;
    } catch (error) {
      if (attempt === ATTEMPTS || !hasStatus(error, GrpcStatus.unavailable)) throw error;
      await sleep(RETRY_MS);
    }
  }
}
