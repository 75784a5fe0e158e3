/** Builds one member's data directory from a snapshot file. The same file and flags give every member the same state. */
import { createHash, createHmac, randomBytes } from "node:crypto";
import type { ClusterId, Environment } from "../../environment.ts";
import { engines } from "../../server/consensus/engines.ts";
import { DEFAULT_ENGINE, type InitialCluster, newCluster } from "../../server/member/bootstrap.ts";
import { chooseEngine, formatEngineChoice } from "../../server/member/choose-engine.ts";
import { setCoordinatorLogAside } from "../../server/member/coordinator-log.ts";
import type { IdentifyOptions } from "../../server/member/identify.ts";
import { DEFAULT_HISTORY_BUDGET_BYTES, DEFAULT_QUOTA_BYTES } from "../../server/member/memory-budget.ts";
import type { SavedRevision } from "../../server/member/safe-revision.ts";
import { seedStorage } from "../../server/member/seed-storage.ts";
import { HeldFileDisk } from "../../server/persistence/held-files.ts";
import { clusterCommand } from "../../server/state-machine/command.ts";
import type { Keyspace } from "../../server/state-machine/keyspace.ts";
import { MAX_BUMPED_REVISION } from "../../server/state-machine/mvcc.ts";
import { nodeEnvironment } from "../../shared/node/environment.ts";
import { formatByteSize } from "../../shared/wire/byte-size.ts";
import { isEtcdSnapshot, loadEtcdSnapshot } from "../etcd-snapshot/snapshot-file.ts";
import { usageError } from "../failure.ts";
import { incompleteWarning } from "./incomplete.ts";
import { Progress } from "./progress.ts";
import { defaultRevision } from "./revision.ts";
import { loadSnapshot, type SnapshotFile, verifySnapshot } from "./snapshot-reader.ts";
import { populate } from "./staging.ts";

const BUMP_FLAGS = "--mark-compacted and --bump-revision";
/** Covers a week at 1,500 writes a second. */
const ETCD_MARGIN = 1e9;

export interface SnapshotRestoreOptions extends Omit<IdentifyOptions, "initialClusterState"> {
  readonly skipHashCheck?: boolean;
  /** Added to the snapshot's revision. Default: enough to reach `defaultRevision`. */
  readonly bumpRevision?: number | undefined;
  readonly warn: (message: string) => void;
  readonly progress?: Progress;
}

type Options = SnapshotRestoreOptions & { readonly progress: Progress };

export interface Restorable {
  readonly keyspace: Keyspace;
  readonly sha256: Buffer;
  /** The revision of the restored cluster. */
  readonly revision: number;
}

export interface RestoredMember extends InitialCluster {
  readonly revision: number;
  readonly keys: number;
}

export function restoreSnapshot(path: string, options: SnapshotRestoreOptions): Promise<RestoredMember> {
  const settings = { ...options, progress: options.progress ?? new Progress() };
  return restoreMember(nodeEnvironment(), settings, async () =>
    isEtcdSnapshot(path) ? readEtcdSnapshot(path, settings) : await readOwnSnapshot(path, settings),
  );
}

/** Builds the data directory from the snapshot that `read` returns. */
export async function restoreMember(
  environment: Environment,
  options: Options,
  read: () => Promise<Restorable>,
): Promise<RestoredMember> {
  const { name, dataDir, initialCluster, initialAdvertisePeerUrls, initialClusterToken, progress } = options;
  const choice = chooseEngine(engines, options, DEFAULT_ENGINE, initialCluster.length);
  const engine = formatEngineChoice(choice);
  const cluster = newCluster(initialCluster, name, initialAdvertisePeerUrls, initialClusterToken, engine);
  const write = async (staging: string, { keyspace, sha256, revision }: Restorable): Promise<RestoredMember> => {
    // The data now differs from the file's, so its hash must too. Members that 0.11 restores derive the same hash.
    if (setCoordinatorLogAside(keyspace)) sha256 = createHash("sha256").update(sha256).digest();
    revision = Math.max(revision, keyspace.revision);
    if (revision > keyspace.revision) {
      const result = keyspace.apply(clusterCommand({ type: "bumpRevision", revision }));
      if (result.type === "error") throw result.error;
    }
    const clusterId = restoredClusterId(cluster.clusterId, sha256, revision);
    const identity = { clusterId, memberId: cluster.self.id, engine };
    // Members that are restored separately need the same token secret, but two clusters from one file must not share it.
    const salt = initialCluster.length === 1 ? randomBytes(32) : clusterId.toString();
    const secret = createHmac("sha256", keyspace.auth.secret).update(salt).digest("base64url");
    const state = { members: cluster.members };
    const seed = { engine: choice.kind, keyspace, position: { index: 1, epoch: 1 }, state, secret };
    const written = seedStorage(environment, staging, { identity }, async () => seed);
    await progress.during(`writing ${dataDir}`, written);
    return { ...cluster, clusterId, revision, keys: keyspace.keyCount };
  };
  return await populate(new HeldFileDisk(environment), { directory: dataDir, flag: "--data-dir" }, { read, write });
}

async function readOwnSnapshot(path: string, options: Options): Promise<Restorable> {
  const { skipHashCheck = false, progress, warn } = options;
  const file = await progress.during(`verifying ${path}`, verifySnapshot(path, { skipHashCheck }));
  if (file.incomplete === true) warn(incompleteWarning(path));
  const revision = requestedRevision(file, options) ?? automaticRevision(file, options);
  return { keyspace: await progress.during(`reading ${path}`, loadSnapshot(file)), sha256: file.sha256, revision };
}

function readEtcdSnapshot(path: string, options: Options): Restorable {
  const { skipHashCheck = false, progress, warn, initialCluster } = options;
  const { keyspace, sha256 } = loadEtcdSnapshot(path, {
    skipHashCheck,
    progress,
    warn,
    keepHistory: options.bumpRevision === 0,
  });
  const revision = requestedRevision(keyspace, options) ?? automaticEtcdRevision(keyspace.revision, options);
  const { liveBytes, historyBytes } = keyspace;
  if (liveBytes > DEFAULT_QUOTA_BYTES)
    warn(
      `the live data has ${formatByteSize(liveBytes)}: start the members with a higher --quota-backend-bytes, or they refuse writes`,
    );
  if (revision === keyspace.revision && historyBytes > DEFAULT_HISTORY_BUDGET_BYTES)
    warn(
      `the history has ${formatByteSize(historyBytes)}: start the members with a higher --history-budget-bytes, or they compact it`,
    );
  if (keyspace.auth.isEnabled && initialCluster.length > 1)
    warn(
      `the key that signs login tokens is derived from ${path}: to replace it with a random one, run quorate auth disable and quorate auth enable before clients can connect`,
    );
  return { keyspace, sha256, revision };
}

/** Returns the revision that `--bump-revision` requests, or null without that flag. */
function requestedRevision(file: SavedRevision, { bumpRevision, warn }: SnapshotRestoreOptions): number | null {
  if (bumpRevision === undefined) return null;
  const limit = Math.max(0, MAX_BUMPED_REVISION - file.revision);
  if (bumpRevision > limit)
    throw usageError(
      `--bump-revision is ${bumpRevision}, but the limit for a snapshot at revision ${file.revision} is ${limit}`,
    );
  if (bumpRevision === 0)
    warn(
      "with --bump-revision 0, revisions and fencing tokens issued after the snapshot will repeat; that is safe only if the old cluster has had no writes since",
    );
  return file.revision + bumpRevision;
}

function automaticRevision(file: SnapshotFile, { initialCluster, warn }: SnapshotRestoreOptions): number {
  const now = Math.max(Date.now(), file.savedAt);
  const current = defaultRevision(file, now, BUMP_FLAGS);
  if (initialCluster.length === 1) return current;
  // Use the file's save time, not the clock: members are restored separately, and must all get the same revision.
  const revision = defaultRevision(file, file.savedAt, BUMP_FLAGS);
  warn(
    `if the cluster was already restored, or started with --force-new-cluster, after ${new Date(file.savedAt).toISOString()}, ` +
      `or has had over ${revision - file.revision} writes since, fencing tokens can repeat: ` +
      `in that case ${bumpRemedy(current - file.revision)}`,
  );
  return revision;
}

/** etcd's snapshots do not record when they were saved, so several members can agree only on a fixed margin. */
function automaticEtcdRevision(saved: number, { initialCluster, warn }: SnapshotRestoreOptions): number {
  const current = defaultRevision({ revision: saved }, Date.now(), BUMP_FLAGS);
  const revision = initialCluster.length === 1 ? current : saved + ETCD_MARGIN;
  warn(
    `the revision is raised from ${saved} to ${revision} and the history is compacted, so that revisions issued ` +
      "after the snapshot do not repeat. If etcd has had no writes since, restore with --bump-revision 0 to keep both",
  );
  if (revision < current)
    warn(
      `if the cluster was already restored, or started with --force-new-cluster, since the snapshot, or has had over ${ETCD_MARGIN} writes since, fencing tokens can repeat: in that case ${bumpRemedy(current - saved)}`,
    );
  return revision;
}

function bumpRemedy(increment: number): string {
  return `restore every member with --bump-revision ${increment} --mark-compacted`;
}

/**
 * Returns the restored cluster's ID. It differs from the original ID even with the same flags, so clients detect the
 * restore and old members are refused. Members that were restored from different files, or to different revisions,
 * refuse each other instead of diverging.
 */
function restoredClusterId(fromFlags: ClusterId, sha256: Buffer, revision: number): ClusterId {
  return createHash("sha256").update(sha256).update(`${fromFlags} ${revision}`).digest().readBigUInt64BE(0);
}
