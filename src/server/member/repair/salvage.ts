/**
 * Recovers the newest state that can be assembled from several data directories of one cluster, without modifying them.
 */
import type { Disk, MemberId } from "../../../environment.ts";
import { QuorateError } from "../../../errors.ts";
import type { Position } from "../../consensus/engine.ts";
import type { Engines } from "../../consensus/engines.ts";
import { readBootstrapId } from "../../persistence/bootstrap-id-file.ts";
import { wrongDirectory } from "../../persistence/errors.ts";
import { describeIdentity } from "../../persistence/identity.ts";
import { lockForReading, readStoredIdentity } from "../../persistence/read-directory.ts";
import { RecordType } from "../../persistence/record.ts";
import {
  type SalvagedSegment,
  type StoredSnapshot,
  salvageSegments,
  skippingBadSectors,
  storedSnapshots,
} from "../../persistence/salvage/directory.ts";
import { salvageSnapshot } from "../../persistence/salvage/snapshot.ts";
import { isSetAside } from "../../persistence/set-aside.ts";
import type { StorageIdentity } from "../../persistence/storage.ts";
import { doubtAboutEnd, ownHint, readTail, type SegmentSummary } from "../../persistence/tail.ts";
import { Keyspace, KeyspaceLoader } from "../../state-machine/keyspace.ts";
import { type EngineChoice, parseEngineChoice } from "../choose-engine.ts";
import { GROUP } from "../member-options.ts";
import { type Candidate, Candidates } from "./candidates.ts";
import { type Damage, LogReader } from "./read-log.ts";

export interface Salvaged {
  /** The identity stored in the first directory. */
  readonly identity: StorageIdentity;
  readonly engine: EngineChoice;
  /**
   * The state in the newest usable snapshot, whose position and file are `base` and `snapshotPath`. Without a usable
   * snapshot, the keyspace is empty, the index is 0 and the path is null.
   */
  readonly keyspace: Keyspace;
  readonly base: Position;
  readonly snapshotPath: string | null;
  /** The merged log after `base`. Indexes that are found in no directory are omitted. */
  readonly entries: readonly Candidate[];
  /** Members whose logs are known up to their last entry. */
  readonly complete: ReadonlySet<MemberId>;
  /** Whether one of those members crashed. Erased writes of its last second would then look like a torn write. */
  readonly hasCrashed: boolean;
  readonly damage: readonly Damage[];
}

interface Source {
  readonly directory: string;
  readonly identity: StorageIdentity;
}

/**
 * Reads the newest usable snapshot and the logs of all directories, and merges the logs.
 * @throws QuorateError DATA_DIR if no directory is given, or if one is in use, holds no member, or belongs to another
 * cluster or another bootstrap of the cluster
 */
export async function salvage(realDisk: Disk, engines: Engines, directories: readonly string[]): Promise<Salvaged> {
  const disk = skippingBadSectors(realDisk);
  const sources: Source[] = [];
  for (const directory of directories) sources.push({ directory, identity: await readStoredIdentity(disk, directory) });
  const { identity } = await requireOneCluster(disk, sources);
  const engine = parseEngineChoice(engines, identity.engine);
  const locks = [];
  try {
    for (const directory of directories) locks.push(await lockForReading(disk, directory));
    const damage: Damage[] = [];
    const snapshots = await snapshotsOf(disk, sources);
    const { keyspace, snapshot } = await loadNewest(disk, snapshots, damage);
    const candidates = new Candidates(snapshot ?? { index: 0, epoch: 0 });
    for (const position of snapshots) candidates.addCommitted(position);

    const complete = new Set<MemberId>();
    let hasCrashed = false;
    for (const source of sources) {
      const reader = new LogReader(engine.kind, candidates);
      const tail = await readTail(disk, source.directory);
      const hint = ownHint(tail, source.identity);
      const segments: SegmentSummary[] = [];
      for await (const segment of salvageSegments(disk, source.directory, source.identity, hint?.batch ?? 0)) {
        reader.read(segment);
        segments.push(summarize(segment));
      }
      const found = reader.finish(
        snapshots.some(({ path }) => path.startsWith(`${source.directory}/`) && isSetAside(path)),
      );
      for (const one of found.damage) damage.push(one);
      const doubt = doubtAboutEnd(tail, source.identity, segments);
      const path = source.directory;
      if (segments.length === 0) damage.push({ path, description: "it has no log" });
      else if (doubt !== null) damage.push({ path, description: `the end of its log may be missing: ${doubt}` });
      else if (found.isEndKnown) {
        complete.add(source.identity.memberId);
        hasCrashed ||= hint?.isClosed === false;
      }
    }
    const { base } = candidates;
    const snapshotPath = snapshot?.path ?? null;
    return {
      identity,
      engine,
      keyspace,
      base,
      snapshotPath,
      entries: candidates.choose(),
      complete,
      hasCrashed,
      damage,
    };
  } finally {
    for (const lock of locks) await lock.release();
  }
}

function summarize({ sequence, size, parts }: SalvagedSegment): SegmentSummary {
  const firstCommit = parts.findIndex((part) => part.is === "record" && part.type === RecordType.commit);
  return { sequence, size, hasWrites: parts.findLastIndex((part) => part.is === "record") > firstCommit };
}

/** Checks that all sources belong to the same cluster and bootstrap, and returns the first source. */
async function requireOneCluster(disk: Disk, sources: readonly Source[]): Promise<Source> {
  const [first] = sources;
  if (first === undefined) throw wrongDirectory("name at least one data directory");
  const remedy = "pass only directories of one cluster";
  let bootstrap: { readonly id: bigint; readonly directory: string } | null = null;
  for (const { directory, identity } of sources) {
    if (identity.clusterId !== first.identity.clusterId)
      throw wrongDirectory(
        `${directory} belongs to ${describeIdentity(identity)}, but ${first.directory} to ${describeIdentity(first.identity)}: ${remedy}`,
      );
    const id = await readBootstrapId(disk, directory);
    if (id === 0n) continue;
    bootstrap ??= { id, directory };
    if (id !== bootstrap.id)
      throw wrongDirectory(
        `${directory} and ${bootstrap.directory} have different histories, because the cluster was bootstrapped again, repaired or forced in between: ${remedy}`,
      );
  }
  return first;
}

/** Returns the snapshots of all sources, newest first. */
async function snapshotsOf(disk: Disk, sources: readonly Source[]): Promise<StoredSnapshot[]> {
  const all: StoredSnapshot[] = [];
  for (const { directory, identity } of sources) {
    const stored = await storedSnapshots(disk, directory, GROUP);
    all.push(...stored.filter(({ header }) => header === null || header.clusterId === identity.clusterId));
  }
  return all.sort((a, b) => b.index - a.index);
}

async function loadNewest(
  disk: Disk,
  snapshots: readonly StoredSnapshot[],
  damage: Damage[],
): Promise<{ readonly keyspace: Keyspace; readonly snapshot: StoredSnapshot | null }> {
  for (const snapshot of snapshots) {
    const { path, index, header } = snapshot;
    if (header === null) damage.push({ path, description: "the header is damaged" });
    const donors = snapshots.filter((other) => other !== snapshot).map((other) => other.path);
    const replaced = (offset: number): void =>
      void damage.push({
        path,
        description: `the block ${offset} bytes into its content was restored from other copies`,
      });
    try {
      const loader = new KeyspaceLoader();
      for await (const block of salvageSnapshot(disk, path, donors, replaced)) loader.push(block);
      return { keyspace: loader.finish(), snapshot };
    } catch (error) {
      if (!(error instanceof QuorateError)) throw error;
      damage.push({ path, description: `the snapshot of entries 1 to ${index} is unusable: ${error.message}` });
    }
  }
  return { keyspace: new Keyspace(), snapshot: null };
}
