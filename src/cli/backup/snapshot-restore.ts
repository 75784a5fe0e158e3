/** Builds one member's data directory from a snapshot file. The same file and flags give every member the same state. */
import { createHash, createHmac, randomBytes } from "node:crypto";
import type { ClusterId } from "../../environment.ts";
import { engines } from "../../server/consensus/engines.ts";
import { DEFAULT_ENGINE, type InitialCluster, newCluster } from "../../server/member/bootstrap.ts";
import { chooseEngine, formatEngineChoice } from "../../server/member/choose-engine.ts";
import type { IdentifyOptions } from "../../server/member/identify.ts";
import { LONG_REVISION, microseconds } from "../../server/member/safe-revision.ts";
import { seedStorage } from "../../server/member/seed-storage.ts";
import { clusterCommand } from "../../server/state-machine/command.ts";
import { MAX_BUMPED_REVISION } from "../../server/state-machine/mvcc.ts";
import { nodeEnvironment } from "../../shared/node/environment.ts";
import { usageError } from "../failure.ts";
import { incompleteWarning } from "./incomplete.ts";
import { defaultRevision, olderRestoreWarning } from "./revision.ts";
import { loadSnapshot, type SnapshotFile, verifySnapshot } from "./snapshot-reader.ts";
import { populate, requireEmpty } from "./staging.ts";

export interface SnapshotRestoreOptions extends Omit<IdentifyOptions, "initialClusterState"> {
  readonly skipHashCheck?: boolean;
  /** Added to the snapshot's revision. Default: enough to reach `defaultRevision`. */
  readonly bumpRevision?: number | undefined;
  readonly warn: (message: string) => void;
}

export interface RestoredMember extends InitialCluster {
  readonly revision: number;
  readonly keys: number;
}

export async function restoreSnapshot(path: string, options: SnapshotRestoreOptions): Promise<RestoredMember> {
  const {
    name,
    dataDir,
    initialCluster,
    initialAdvertisePeerUrls,
    initialClusterToken,
    skipHashCheck = false,
  } = options;
  const environment = nodeEnvironment();
  const choice = chooseEngine(engines, options, DEFAULT_ENGINE, initialCluster.length);
  const engine = formatEngineChoice(choice);
  const cluster = newCluster(initialCluster, name, initialAdvertisePeerUrls, initialClusterToken, engine);
  const target = { directory: dataDir, flag: "--data-dir" };
  await requireEmpty(environment.disk, target);
  const file = await verifySnapshot(path, { skipHashCheck });
  if (file.incomplete === true) options.warn(incompleteWarning(path));
  const revision = chooseRevision(file, options);
  const keyspace = await loadSnapshot(file);
  if (revision > keyspace.revision) {
    const result = keyspace.apply(clusterCommand({ type: "bumpRevision", revision }));
    if (result.type === "error") throw result.error;
  }
  const clusterId = restoredClusterId(cluster.clusterId, file, revision);
  const identity = { clusterId, memberId: cluster.self.id, engine };
  // Members that are restored separately need the same token secret, but two clusters from one file must not share it.
  const salt = initialCluster.length === 1 ? randomBytes(32) : clusterId.toString();
  const secret = createHmac("sha256", keyspace.auth.secret).update(salt).digest("base64url");
  const state = { members: cluster.members };
  const seed = { engine: choice.kind, keyspace, position: { index: 1, epoch: 1 }, state, secret };
  await populate(environment.disk, target, (staging) =>
    seedStorage(environment, staging, { identity }, async () => seed),
  );
  return { ...cluster, clusterId, revision, keys: keyspace.keyCount };
}

function chooseRevision(file: SnapshotFile, options: SnapshotRestoreOptions): number {
  const { bumpRevision, warn } = options;
  if (bumpRevision === undefined) return automaticRevision(file, options);
  const limit = Math.max(0, MAX_BUMPED_REVISION - file.revision);
  if (bumpRevision > limit)
    throw usageError(
      `--bump-revision is ${bumpRevision}, but the limit for a snapshot at revision ${file.revision} is ${limit}`,
    );
  if (bumpRevision === 0)
    warn("with --bump-revision 0, revisions and fencing tokens issued after the snapshot will repeat");
  return file.revision + bumpRevision;
}

function automaticRevision(file: SnapshotFile, { initialCluster, warn }: SnapshotRestoreOptions): number {
  const flag = "--mark-compacted and --bump-revision";
  const now = Math.max(Date.now(), file.savedAt);
  const remedy = (revision: number): string =>
    `restore every member with --bump-revision ${revision - file.revision} --mark-compacted`;
  const current = defaultRevision(file, now, flag);
  if (file.writer === undefined && current < LONG_REVISION) warn(olderRestoreWarning(remedy(microseconds(now))));
  if (initialCluster.length === 1) return current;
  // Use the file's save time, not the clock: members are restored separately, and must all get the same revision.
  const revision = defaultRevision(file, file.savedAt, flag);
  warn(
    `if the cluster was already restored after ${new Date(file.savedAt).toISOString()}, or has had over ${revision - file.revision} writes since, fencing tokens can repeat: in that case ${remedy(current)}`,
  );
  return revision;
}

/**
 * Returns the restored cluster's ID. It differs from the original ID even with the same flags, so clients detect the
 * restore and old members are refused. Members that were restored from different files, or to different revisions,
 * refuse each other instead of diverging.
 */
function restoredClusterId(fromFlags: ClusterId, { sha256 }: SnapshotFile, revision: number): ClusterId {
  return createHash("sha256").update(sha256).update(`${fromFlags} ${revision}`).digest().readBigUInt64BE(0);
}
