/**
 * Runs the steps of `quorate restore`: checks the target cluster, raises its revision, writes the keys, then adds users
 * and roles.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { Store } from "../../client/connection/store.ts";
import { Kv } from "../../client/kv/kv.ts";
import { GrpcStatus } from "../../errors.ts";
import { exportState } from "../../shared/wire/backup-methods.ts";
import { memberList } from "../../shared/wire/methods.ts";
import { callError, oneLine, usageError } from "../failure.ts";
import { hexId } from "../format/table.ts";
import { type Admin, nullOn } from "./admin.ts";
import { MERGE_RISK, warnOfExistingWork } from "./content-warnings.ts";
import { type BackupMetadata, formatCount, type SavedKey } from "./format.ts";
import { onInterruption } from "./interruption.ts";
import { restore, warnAbout } from "./restore.ts";
import { automaticRevision, checkedRevision, raiseRevision } from "./revision.ts";
import { restoreUsers } from "./users.ts";

const MEMBER_LIST_ATTEMPTS = 10;
const RETRY_MS = 300;

export interface RestoreFlags {
  readonly merge?: boolean;
  readonly revision?: number;
  readonly users?: boolean;
}

interface Target extends Admin {
  readonly store: Store;
}

export async function restoreCluster(
  target: Target,
  backup: BackupMetadata,
  saved: AsyncIterable<SavedKey>,
  flags: RestoreFlags,
): Promise<{ keys: number; users: number; roles: number }> {
  const { store, warn } = target;
  const { merge = false, users = !merge } = flags;
  const openness =
    backup.authEnabled && users ? ", and authentication is restored last, so it may be open to every client" : "";
  const incomplete = `the cluster lacks some or all of the backup${openness}`;
  using _interruption = onInterruption((signal) =>
    warn(
      `interrupted by ${signal}: ${incomplete}. Keep clients stopped, and run it again with --merge${users ? " --users" : ""}`,
    ),
  );
  const revision = await revisionFor(target, backup, flags);
  await (merge ? warnOfExistingWork(store, warn) : requireNewCluster(target));
  if (revision !== 0) await raiseRevision(target, revision, !merge || flags.revision !== undefined);

  const result = await restore(store, saved, { overwrite: merge, leases: backup.leases }).catch((error: unknown) => {
    if (openness !== "") warn(incomplete);
    throw error;
  });
  const { keys } = result;
  warnAbout(result, warn);

  const hasUsers = backup.authEnabled || backup.users.length + backup.roles.length > 0;
  if (hasUsers && merge && flags.users === undefined)
    warn("--merge does not restore users and roles unless --users is given");
  if (!hasUsers || !users) return { keys, users: 0, roles: 0 };
  await restoreUsers(target, backup).catch((error: unknown) => {
    throw callError(
      `the keys are restored, but not all users and roles: ${oneLine(error)}; run it again as root with --merge --users`,
    );
  });
  return { keys, users: backup.users.length, roles: backup.roles.length };
}

/** Returns the revision to raise the target cluster to, or 0 to leave it unchanged. */
async function revisionFor(target: Target, backup: BackupMetadata, flags: RestoreFlags): Promise<number> {
  if (flags.revision !== undefined) return checkedRevision(backup, flags.revision);
  const { revision: current } = await Kv.on(target.store).if().commit();
  // A merge into the backup's source cluster does not need to raise the revision, because that cluster issued all the
  // fencing tokens itself. Raising it would interrupt watches.
  if (flags.merge === true && current >= backup.revision && (await isSourceOf(target, backup))) return 0;
  return automaticRevision(backup, current, target.warn);
}

async function isSourceOf({ client }: Target, backup: BackupMetadata): Promise<boolean> {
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

async function requireNewCluster(target: Target): Promise<void> {
  await requireStartedMembers(target);
  const keys = await Kv.on(target.store).count({ prefix: "" });
  if (keys > 0)
    throw usageError(
      `the cluster has ${formatCount(keys)}: restore into an empty cluster, with new data directories. ${MERGE_RISK}. To finish an interrupted restore of the same file, with its users and authentication, use --merge --users`,
    );
}
