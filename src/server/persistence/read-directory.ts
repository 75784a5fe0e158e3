/**
 * Reads the data directory of a member that will not run again, without modifying it. Damaged data is omitted and
 * reported in the findings. The result may include writes that were never acknowledged as durable.
 */
import type { Disk, GroupId } from "../../environment.ts";
import { asError, isBusy, wrongDirectory } from "./errors.ts";
import { identityName, readIdentityFile, readSealedIdentity } from "./identity.ts";
import { logName, type StorageEnvironment, snapshotsName } from "./open-storage.ts";
import { recoverLog } from "./recover.ts";
import { Snapshots } from "./snapshots.ts";
import type { Recovered, SnapshotReader, StorageIdentity } from "./storage.ts";
import { readTail } from "./tail.ts";

export interface DirectoryContent {
  readonly identity: StorageIdentity;
  readonly recovered: Recovered;
  /** See `Storage.doubt`. */
  readonly doubt: string | null;
  /** Opens the snapshot that `recovered.snapshot` describes. */
  openSnapshot(): Promise<SnapshotReader | null>;
  /** Releases the directory lock. */
  close(): Promise<void>;
}

/**
 * Locks the directory, and reads its identity and the group's snapshot and log.
 * @throws QuorateError with code `DATA_DIR` if the directory is in use or unreadable, contains no member data, or has
 * another version's format
 * @throws DiskError on any other disk failure
 */
export async function readDirectory(
  { disk, random, logger }: Pick<StorageEnvironment, "disk" | "random" | "logger">,
  directory: string,
  group: GroupId,
): Promise<DirectoryContent> {
  const identity = await readIdentityDespiteSeal(disk, directory);
  const storedTail = await readTail(disk, directory);
  const lock = await lockForReading(disk, directory);
  try {
    const snapshots = new Snapshots({
      disk,
      random,
      logger,
      directory: `${directory}/${snapshotsName}`,
      identity,
      barrier: () => Promise.resolve(),
      failed: () => undefined,
    });
    const { newest, findings } = await snapshots.load();
    const log = await recoverLog({
      disk,
      directory: `${directory}/${logName}`,
      identity,
      tail: storedTail,
      snapshots: newest,
      repairable: true,
    });
    const { state, snapshot, entries, untrusted, findings: logFindings } = log.groups.get(group) ?? log.emptyGroup;
    return {
      identity,
      recovered: { state, snapshot, entries, untrusted, findings: [...(findings.get(group) ?? []), ...logFindings] },
      doubt: log.doubt,
      openSnapshot: () => snapshots.open(group),
      close: () => lock.release(),
    };
  } catch (error) {
    await lock.release();
    throw error;
  }
}

/**
 * Reads the identity from the identity file or, if that is missing or damaged, from the copy in the tail file.
 * @throws QuorateError DATA_DIR if neither is readable, or the directory has another version's format
 */
export async function readStoredIdentity(disk: Disk, directory: string): Promise<StorageIdentity> {
  const stored = await readIdentityFile(disk, directory);
  if (stored !== "missing" && stored !== "damaged") return stored;
  const copy = await readTail(disk, directory);
  if (copy === null) throw wrongDirectory(`${directory} contains no member data: ${identityName} is ${stored}`);
  return copy.identity;
}

/** Like `readStoredIdentity`, for a caller that leaves the data unchanged. */
export async function readIdentityDespiteSeal(disk: Disk, directory: string): Promise<StorageIdentity> {
  return (await readSealedIdentity(disk, directory))?.identity ?? (await readStoredIdentity(disk, directory));
}

/**
 * Locks the directory, if a lock can be created in it.
 * @throws QuorateError DATA_DIR if the directory is already locked, for example by a running member
 */
export async function lockForReading(disk: Disk, directory: string): Promise<{ release(): Promise<void> }> {
  try {
    return await disk.lock(directory, { keepStale: true });
  } catch (error) {
    if (isBusy(error)) throw wrongDirectory(asError(error).message, error);
    // The lock cannot be created, for example on a read-only copy. No member can run in such a directory, so no lock is
    // needed.
    return { release: () => Promise.resolve() };
  }
}
