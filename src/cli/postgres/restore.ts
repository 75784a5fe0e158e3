/** `quorate restore` into PostgreSQL, in one SQL transaction. See docs/internals/backup.md. */
import { Loader } from "../../backends/postgres/admin/loader.ts";
import { hasCode } from "../../client/context/operation-context.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import type { KeyValue, LeaseId } from "../../shared/wire/kv.ts";
import { MERGE_RISK, warnOfExistingWork } from "../backup/content-warnings.ts";
import { type BackupMetadata, formatCount, type SavedKey } from "../backup/format.ts";
import { isBlockIdCounter, isRegistration, valueWithLeases } from "../backup/key-layouts.ts";
import { pacedBatches, type RestoreResult, timeoutRemedy, warnAbout } from "../backup/restore.ts";
import type { RestoreFlags } from "../backup/restore-cluster.ts";
import { automaticRevision, checkedRevision } from "../backup/revision.ts";
import { RevisionOrder } from "../backup/revision-order.ts";
import { callError, oneLine, usageError } from "../failure.ts";
import { connectAdmin, connectPostgres } from "./connect.ts";
import type { PostgresTarget } from "./target.ts";

const BATCH_KEYS = 2_000;

interface LoadOptions extends RestoreFlags {
  /** Replaces the check that the schema is empty. It runs under the write lock. */
  readonly checkContents?: (loader: Loader) => Promise<void>;
}

/** @param read starts a pass over the backup's keys */
export async function restorePostgres(
  target: PostgresTarget,
  backup: BackupMetadata,
  read: () => AsyncIterable<SavedKey>,
  flags: LoadOptions,
  warn: (message: string) => void,
): Promise<{ keys: number; users: number; roles: number }> {
  if (flags.users === true)
    throw usageError("--users is not supported on PostgreSQL, which has its own roles: remove it");
  const requested = flags.revision === undefined ? null : checkedRevision(backup, flags.revision);
  const order = await revisionsOf(read());
  // Connecting creates the schema, removes expired keys, and raises the revision if the server has lost writes.
  const q = await connectPostgres(target);
  try {
    if (flags.merge === true) await warnOfExistingWork(q.store, warn);
  } finally {
    await q.close();
  }
  using admin = await connectAdmin(target);
  const loader = await Loader.begin(admin);
  await flags.checkContents?.(loader);
  const existing = flags.merge === true || flags.checkContents !== undefined ? 0 : await loader.countKeys();
  if (existing > 0) {
    throw usageError(
      `the schema ${admin.schema.id} has ${formatCount(existing)}: restore into another --schema, and give clients that schema option. ${MERGE_RISK}`,
    );
  }
  const first = 1 + Math.max(loader.revision, requested ?? automaticRevision(backup, loader.revision));
  let result: RestoreResult;
  try {
    result = await load(loader, read(), backup.leases, (revision) => first + order.rankOf(revision));
    await loader.prepare(first + order.size);
  } catch (error) {
    throw (hasCode(error, "REQUEST_TOO_LARGE") ? usageError : callError)(
      `${oneLine(error)}; nothing was restored${timeoutRemedy(error)}`,
    );
  }
  await loader.commit().catch((error: unknown) => {
    throw callError(`${oneLine(error)}; either all keys or none were restored: check with quorate get`);
  });
  warnAbout(result, warn);
  const { users, roles, authEnabled } = backup;
  if (flags.users !== false && (authEnabled || users.length + roles.length > 0)) {
    warn(
      `${formatCount(users.length, "user")} and ${formatCount(roles.length, "role")} were not restored: PostgreSQL's own roles control access to the whole schema`,
    );
  }
  return { keys: result.keys, users: 0, roles: 0 };
}

async function revisionsOf(keys: AsyncIterable<SavedKey>): Promise<RevisionOrder> {
  const order = new RevisionOrder();
  for await (const { createRevision, modRevision = createRevision } of keys) {
    order.add(createRevision);
    order.add(modRevision);
  }
  return order;
}

async function load(
  loader: Loader,
  keys: AsyncIterable<SavedKey>,
  ttls: BackupMetadata["leases"],
  renumber: (revision: number) => number,
): Promise<RestoreResult> {
  // With the old IDs, a surviving client would keep renewing locks that it released after the backup.
  const newIds = new Map<LeaseId, LeaseId>([[0n, 0n]]);
  const newIdOf = (id: LeaseId): LeaseId | null => {
    const ttl = ttls.get(id);
    if (ttl !== undefined && !newIds.has(id)) newIds.set(id, loader.grantLease(ttl));
    return newIds.get(id) ?? null;
  };
  const restored = (saved: SavedKey): KeyValue[] => {
    const { key, version, createRevision, modRevision = createRevision } = saved;
    const lease = isRegistration(saved) ? null : newIdOf(saved.lease);
    if (lease === null) return [];
    const value = valueWithLeases(saved, newIdOf);
    return [
      { key, value, version, lease, createRevision: renumber(createRevision), modRevision: renumber(modRevision) },
    ];
  };
  const result = { keys: 0, skipped: 0, hasBlockIds: false };
  for await (const batch of pacedBatches(keys, nodeClock, BATCH_KEYS)) {
    const written = await loader.put(batch.flatMap(restored));
    result.keys += written;
    result.skipped += batch.length - written;
    result.hasBlockIds ||= batch.some(isBlockIdCounter);
  }
  return result;
}
