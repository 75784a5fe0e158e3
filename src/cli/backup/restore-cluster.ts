/**
 * Runs the steps of `quorate restore`: checks the target cluster, raises its revision, adds users and roles, enables
 * authentication, and then writes the keys.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { Kv } from "../../client/kv/kv.ts";
import { GrpcStatus } from "../../errors.ts";
import { exportState } from "../../shared/wire/backup-methods.ts";
import { memberList } from "../../shared/wire/methods.ts";
import type { Connection } from "../client-settings.ts";
import { callError, oneLine, usageError } from "../failure.ts";
import { hexId } from "../format/table.ts";
import { type Admin, nullOn } from "./admin.ts";
import type { Cluster } from "./cluster.ts";
import { MERGE_RISK, warnOfExistingWork } from "./content-warnings.ts";
import { type BackupMetadata, formatCount, type SavedKey } from "./format.ts";
import { onInterruption } from "./interruption.ts";
import { needsProtection, removeTemporaryUsers, withProtection } from "./protection.ts";
import { restore, warnAbout } from "./restore.ts";
import { automaticRevision, checkedRevision, etcdStep, raiseRevision } from "./revision.ts";
import { restoreUsers } from "./users.ts";

const MEMBER_LIST_ATTEMPTS = 10;
const RETRY_MS = 300;

export interface RestoreFlags {
  readonly merge?: boolean;
  readonly revision?: number;
  readonly users?: boolean;
}

export interface Restored {
  readonly keys: number;
  readonly users: number;
  readonly roles: number;
  /** What the operator must do before clients start, if the target is etcd. */
  readonly remainingStep: string | null;
}

export async function restoreCluster(
  target: Cluster,
  connection: Connection,
  backup: BackupMetadata,
  saved: AsyncIterable<SavedKey>,
  flags: RestoreFlags,
): Promise<Restored> {
  const { store, warn } = target;
  const { merge = false, users = !merge } = flags;
  const resume = `--merge${users ? " --users" : ""}${flags.users === false ? " --no-users" : ""}`;
  const login = backup.authEnabled && users ? " --user root" : "";
  using _interruption = onInterruption((signal) =>
    warn(
      `interrupted by ${signal}: the cluster lacks some or all of the backup. Keep clients stopped, and run it again with ${resume}${login}`,
    ),
  );
  const revision = await revisionFor(target, backup, flags);
  await (merge ? warnOfExistingWork(store, warn) : requireNewCluster(target));
  const protects = flags.users !== false && (await needsProtection(target, backup, users));
  const isRaised = revision === 0 || (await raiseRevision(target, revision, !merge || flags.revision !== undefined));

  const hasUsers = backup.authEnabled || backup.users.length + backup.roles.length > 0;
  if (hasUsers && merge && flags.users === undefined)
    warn("--merge does not restore users and roles unless --users is given");
  if (hasUsers && users) await addUsers(target, backup);

  const writeKeys = async (cluster: Cluster): Promise<Restored> => {
    const result = await restore(cluster.store, saved, { overwrite: merge, leases: backup.leases });
    warnAbout(result, warn);
    return {
      keys: result.keys,
      users: users ? backup.users.length : 0,
      roles: users ? backup.roles.length : 0,
      remainingStep: isRaised ? null : await etcdStep(cluster.store, backup, revision, flags.revision === undefined),
    };
  };
  if (!protects) return await writeKeys(target);
  return await withProtection(target, connection, writeKeys).catch((error: unknown) => {
    warn("once authentication is enabled, another run needs --user root, with the password from the backup");
    throw error;
  });
}

async function addUsers(target: Admin, backup: BackupMetadata): Promise<void> {
  try {
    await restoreUsers(target, backup);
    await removeTemporaryUsers(target);
  } catch (error) {
    throw callError(
      `cannot restore the users and roles: ${oneLine(error)}; no key was restored. Run it again as root, or with --no-users`,
    );
  }
}

/** Returns the revision to raise the target cluster to, or 0 to leave it unchanged. */
async function revisionFor(target: Cluster, backup: BackupMetadata, flags: RestoreFlags): Promise<number> {
  if (flags.revision !== undefined) return checkedRevision(backup, flags.revision);
  const { revision: current } = await Kv.on(target.store).if().commit();
  // A merge into the backup's source cluster does not need to raise the revision, because that cluster issued all the
  // fencing tokens itself. Raising it would interrupt watches.
  if (flags.merge === true && current >= backup.revision && (await isSourceOf(target, backup))) return 0;
  return automaticRevision(backup, current);
}

async function isSourceOf({ client }: Admin, backup: BackupMetadata): Promise<boolean> {
  const state = await nullOn(client.call(exportState, {}), GrpcStatus.unimplemented, GrpcStatus.permissionDenied);
  return state?.bootstrapId.toString(16) === backup.bootstrapId;
}

/**
 * Throws unless all members have started. A member that has not started may still have an
 * older cluster's directory, possibly one that predates bootstrap IDs.
 */
export async function requireStartedMembers({ client }: Admin): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    const { members } = await client.call(memberList, { linearizable: true });
    // A member without a name has not started: each member publishes its name soon after it starts.
    const missing = members.find(({ name }) => name === "");
    if (missing === undefined) break;
    const member = `member ${hexId(missing.ID)} at ${missing.peerURLs.join(",")}`;
    if (attempt === MEMBER_LIST_ATTEMPTS)
      throw usageError(
        `${member} has not started yet: start it with an empty data directory and keep its old one, or remove the member`,
      );
    await sleep(RETRY_MS);
  }
}

async function requireNewCluster(target: Cluster): Promise<void> {
  await requireStartedMembers(target);
  const keys = await Kv.on(target.store).count({ prefix: "" });
  if (keys > 0)
    throw usageError(
      `the cluster has ${formatCount(keys)}: restore into an empty cluster, with new data directories. ${MERGE_RISK}. To finish an interrupted restore of the same file, with its users and authentication, use --merge --users`,
    );
}
