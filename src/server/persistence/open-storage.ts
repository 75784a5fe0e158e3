/** Opens a data directory: checks its identity, then recovers its snapshots and log. */
import type { Clock, Disk, GroupId, Logger, Random } from "../../environment.ts";
import { InvariantViolation } from "../../errors.ts";
import type { CommitHint } from "./commit-hint.ts";
import { asError, corrupt, isBusy, isDenied, repairAdvice, wrongDirectory } from "./errors.ts";
import { GroupLog } from "./group-log.ts";
import { LogGroup } from "./group-storage.ts";
import { HeldFileDisk } from "./held-files.ts";
import {
  describeIdentity,
  identityName,
  newIdentityName,
  readIdentityFile,
  sameIdentity,
  writeIdentityFile,
} from "./identity.ts";
import { isIncidental } from "./incidental-files.ts";
import { type RecoveredGroup, type RecoveredLog, recoverLog } from "./recover.ts";
import { defaultReusePolicy, type ReusePolicy, removeRecycled } from "./recycled-segments.ts";
import { refuseUnfinishedRestore } from "./restore-traces.ts";
import { resyncTail } from "./resync-tail.ts";
import { sequenceOf } from "./segment.ts";
import { setAside, setCopyAside } from "./set-aside.ts";
import { Snapshots } from "./snapshots.ts";
import type { GroupStorage, Storage, StorageEvents, StorageIdentity } from "./storage.ts";
import { maxEngineNameBytes, readTail, type Tail, TailFile, tailName } from "./tail.ts";
import { Wal } from "./wal.ts";

/** Default size of a log segment. */
export const defaultSegmentBytes: number = 64 * 1024 * 1024;
const minSegmentBytes = 4096;
const maxSegmentBytes = 256 * 1024 * 1024;

export const logName = "log";
export const snapshotsName = "snapshots";
/** Entries that an interrupted initialization may leave in a directory that has no identity yet. */
const unfinishedNames: readonly string[] = [newIdentityName, tailName, logName, snapshotsName];

/**
 * Returns true for entries that are ignored when checking whether a data directory is empty. `fixtures` holds the
 * certificates of --auto-tls.
 */
export function isIgnoredName(name: string): boolean {
  return name.startsWith("lock-") || name === "fixtures" || isIncidental(name);
}

export interface StorageOptions {
  /**
   * This member's identity. A new directory is initialized with it, and an existing one must match it. If null, the
   * directory must already be initialized, and its stored identity is used.
   */
  readonly identity: StorageIdentity | null;
  /**
   * Whether other members can restore lost data. If false, as in a single-member cluster, opening fails when data was
   * lost.
   */
  readonly repairable: boolean;
  readonly events: StorageEvents;
  /** If true, a directory that holds unrelated files is initialized with a warning instead of being refused. */
  readonly allowOtherFiles?: boolean;
  /** The size of a log segment: a multiple of 8 bytes, from 4 KiB to 256 MiB. Default: 64 MiB. */
  readonly segmentBytes?: number;
  readonly segmentReuse?: ReusePolicy;
}

export interface StorageEnvironment {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
}

/**
 * Opens the data directory, and initializes it if it is missing or empty.
 * @throws QuorateError with code `DATA_DIR` if the directory belongs to another member, is in use or is unusable
 * @throws QuorateError with code `DATA_CORRUPT` if data was lost and cannot be repaired; the data is left unchanged
 * @throws DiskError on any other disk failure
 */
export async function openStorage(
  environment: StorageEnvironment,
  directory: string,
  options: StorageOptions,
): Promise<Storage> {
  const segmentBytes = options.segmentBytes ?? defaultSegmentBytes;
  if (!(segmentBytes >= minSegmentBytes && segmentBytes <= maxSegmentBytes && segmentBytes % 8 === 0))
    throw new InvariantViolation(
      `segmentBytes is ${segmentBytes}: it must be a multiple of 8 from ${minSegmentBytes} to ${maxSegmentBytes}`,
    );
  // Recovery ignores or deletes every file that the storage removes, so a removal may be late, or never happen.
  const disk = new HeldFileDisk(environment, { defersRemovals: true });
  const lock = await lockDirectory(disk, directory);
  try {
    return await open({ ...environment, disk }, directory, options, segmentBytes, lock);
  } catch (error) {
    await disk.stop();
    await lock.release();
    throw error;
  }
}

async function open(
  environment: StorageEnvironment & { readonly disk: HeldFileDisk },
  directory: string,
  options: StorageOptions,
  segmentBytes: number,
  lock: { release(): Promise<void> },
): Promise<Storage> {
  const { disk, clock, random, logger } = environment;
  const { events, repairable, segmentReuse = defaultReusePolicy } = options;
  const initialTail = await readTail(disk, directory);
  const identity = await loadOrCreateIdentity(environment, directory, options, initialTail);
  const storedTail = await readTail(disk, directory);

  // Recreate the subdirectories if they were deleted. Recovery treats their contents like any other lost file.
  for (const name of [logName, snapshotsName]) await disk.makeDirectory(`${directory}/${name}`);
  const walRef: { wal: Wal | null } = { wal: null };
  const snapshots = new Snapshots({
    disk,
    random,
    logger,
    directory: `${directory}/${snapshotsName}`,
    identity,
    barrier: () => walRef.wal?.barrier() ?? Promise.resolve(),
    failed: (error) => walRef.wal?.fail(error),
    full: () => walRef.wal?.freeSpace(),
  });
  const loaded = await snapshots.load();
  const log = await recoverLog({
    disk,
    directory: `${directory}/${logName}`,
    identity,
    tail: storedTail,
    snapshots: loaded.newest,
    repairable,
  });
  await resyncTail(disk, [directory, `${directory}/${logName}`, `${directory}/${snapshotsName}`], log.segments.at(-1));
  const groups = withFindings(log, loaded.findings);
  for (const [group, { findings }] of groups) {
    for (const finding of findings) logger.warn({ group, directory }, finding);
  }
  const lastSegment = log.segments.at(-1);
  if (log.rest === "damaged" && lastSegment !== undefined) await setCopyAside(environment, lastSegment.path);
  for (const path of loaded.damaged) await setAside(environment, path);
  await snapshots.removeObsolete();
  await removeRecycled(disk, `${directory}/${logName}`);

  const tail = await TailFile.open(disk, directory, identity, storedTail);
  const isIntact = log.doubt === null && groups.size > 0 && [...groups.values()].every(({ untrusted }) => !untrusted);
  if (isIntact) tail.commitHint = storedTail?.commitHint;
  const resets = [...groups].filter(([, group]) => group.needsReset).map(([id]) => id);
  const wal = new Wal(
    {
      disk,
      clock,
      random,
      logger,
      directory: `${directory}/${logName}`,
      identity,
      segmentBytes,
      segmentReuse,
      events,
      tail,
      isEndInDoubt: log.doubt !== null,
    },
    {
      segments: log.segments.map(({ size, ...segment }) => ({ ...segment, bytes: size })),
      orphans: log.orphans,
      unusable: log.unusable,
      endsCleanly: log.rest === "clean",
      sequence: log.sequence,
      batch: log.batch,
      chain: log.chain,
      checkpoints: new Map(
        [...groups].map(([id, { log, state, untrusted }]) => [id, { last: log.last, state, untrusted }]),
      ),
      resets,
    },
  );
  walRef.wal = wal;
  return new MemberStorage(identity, wal, snapshots, tail, lock, groups, log);
}

class MemberStorage implements Storage {
  readonly identity: StorageIdentity;
  readonly doubt: string | null;
  readonly #wal: Wal;
  readonly #snapshots: Snapshots;
  readonly #tail: TailFile;
  readonly #lock: { release(): Promise<void> };
  readonly #recoveredGroups: Map<GroupId, RecoveredGroup>;
  readonly #emptyGroup: RecoveredGroup;
  readonly #groups = new Map<GroupId, LogGroup>();
  #closing: Promise<void> | null = null;

  constructor(
    identity: StorageIdentity,
    wal: Wal,
    snapshots: Snapshots,
    tail: TailFile,
    lock: { release(): Promise<void> },
    found: Map<GroupId, RecoveredGroup>,
    { emptyGroup, doubt }: RecoveredLog,
  ) {
    this.doubt = doubt;
    this.identity = identity;
    this.#wal = wal;
    this.#snapshots = snapshots;
    this.#tail = tail;
    this.#lock = lock;
    this.#recoveredGroups = found;
    this.#emptyGroup = emptyGroup;
  }

  get bytes(): number {
    return this.#wal.bytes + this.#snapshots.bytes;
  }

  group(id: GroupId): GroupStorage {
    let group = this.#groups.get(id);
    if (group === undefined) {
      if (!(Number.isInteger(id) && id >= 0 && id < 2 ** 32))
        throw new InvariantViolation(`invalid group ID ${id}: it must be an unsigned 32-bit integer`);
      const found = this.#recoveredGroups.get(id);
      this.#recoveredGroups.delete(id);
      const recovered = found ?? { ...this.#emptyGroup, log: new GroupLog({ index: 0, epoch: 0 }) };
      group = new LogGroup(id, recovered, found === undefined, this.#wal, this.#snapshots);
      this.#groups.set(id, group);
    }
    return group;
  }

  recordRepairable(isRepairable: boolean): void {
    if (this.#tail.isRepairable === isRepairable) return;
    this.#tail.isRepairable = isRepairable;
    void this.#wal.hintNow();
  }

  get commitHint(): CommitHint | null {
    return this.#tail.commitHint ?? null;
  }

  recordCaughtUp(hasCaughtUp: boolean): void {
    const { commitHint } = this.#tail;
    if (commitHint?.hasCaughtUp === hasCaughtUp) return;
    this.#tail.commitHint = { commit: commitHint?.commit ?? 0, hasCaughtUp };
    void this.#wal.hintNow();
  }

  recordCommit(commit: number, durableIndex: number): void {
    this.#wal.recordCommit(commit, durableIndex);
  }

  probe(): Promise<void> {
    return this.#wal.hintNow();
  }

  finish(): Promise<void> {
    return this.#wal.finish();
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    await this.#wal.close();
    await this.#tail.close();
    await this.#lock.release();
  }
}

/** Creates the directory if necessary, and locks it. */
export async function lockDirectory(disk: Disk, directory: string): Promise<Awaited<ReturnType<Disk["lock"]>>> {
  try {
    await disk.makeDirectory(directory);
    await disk.syncDirectory(parentOf(directory)).catch((error: unknown) => {
      // Syncing the parent directory requires read permission, but a volume may be mounted under a directory that this
      // user can enter but not read.
      if (!isDenied(error)) throw error;
    });
    return await disk.lock(directory);
  } catch (error) {
    const reason = asError(error).message;
    if (isBusy(error)) throw wrongDirectory(reason, error);
    throw wrongDirectory(`cannot use ${directory} as data directory: ${reason}; choose a writable directory`, error);
  }
}

function parentOf(directory: string): string {
  const path = directory.replace(/\/+$/, "");
  const at = path.lastIndexOf("/");
  return at < 0 ? "." : at === 0 ? "/" : path.slice(0, at);
}

/**
 * Returns the directory's identity after checking it against the expected one. Restores a missing or damaged identity
 * file from the copy in the tail file, and initializes an unused directory.
 */
async function loadOrCreateIdentity(
  environment: StorageEnvironment,
  directory: string,
  { identity: expected, allowOtherFiles = false }: StorageOptions,
  storedTail: Tail | null,
): Promise<StorageIdentity> {
  const { disk, logger } = environment;
  const stored = await readIdentityFile(disk, directory);
  if (stored !== "missing" && stored !== "damaged") return checkIdentity(directory, expected, stored);
  const names = (await disk.list(directory)).filter((name) => !isIgnoredName(name));
  await refuseUnfinishedRestore(disk, directory, names);
  if (storedTail !== null && (stored === "damaged" || (await isUsed(disk, directory)))) {
    const identity = checkIdentity(directory, expected, storedTail.identity);
    logger.warn({ directory }, `the file ${identityName} is ${stored}: restored it from its second copy`);
    await writeIdentityFile(disk, directory, identity);
    return identity;
  }
  if (stored === "damaged") {
    throw corrupt(`the file ${directory}/${identityName} is damaged, and so is its second copy. ${repairAdvice}`);
  }
  const others = allowOtherFiles ? names.filter((name) => !unfinishedNames.includes(name)) : [];
  if (others.length > 0)
    logger.warn({ directory, files: others.slice(0, 10) }, "the new data directory holds unrelated files");
  const foreign = await findUnexpectedEntry(
    disk,
    directory,
    names.filter((name) => !others.includes(name)),
  );
  if (foreign !== undefined) {
    throw wrongDirectory(
      `${directory} is not empty and not a Quorate data directory (there is ${foreign}, but no ${identityName}); ` +
        "choose an empty directory",
    );
  }
  if (expected === null)
    throw wrongDirectory(`${directory} contains no member data yet; a member identity is required to initialize it`);
  await create(disk, directory, expected);
  return expected;
}

function checkIdentity(directory: string, expected: StorageIdentity | null, stored: StorageIdentity): StorageIdentity {
  if (expected === null || sameIdentity(expected, stored)) return stored;
  throw wrongDirectory(
    `${directory} belongs to ${describeIdentity(stored)}; this is ${describeIdentity(expected)}. Keep it, and use this member's own data directory or a new one`,
  );
}

/**
 * Returns the first entry that an interrupted `create` cannot have left. `create` makes two empty directories before
 * any file.
 */
async function findUnexpectedEntry(
  disk: Disk,
  directory: string,
  names: readonly string[],
): Promise<string | undefined> {
  const unknown = names.find((name) => !unfinishedNames.includes(name));
  if (unknown !== undefined) return unknown;
  const folders = [logName, snapshotsName].filter((name) => names.includes(name));
  for (const folder of folders) {
    const inside = (await disk.list(`${directory}/${folder}`)).find((name) => !isIncidental(name));
    if (inside !== undefined) return `${folder}/${inside}`;
  }
  return folders.length === 2 ? undefined : names.find((name) => !folders.includes(name));
}

/** Returns true if the directory contains a log segment or a snapshot. */
async function isUsed(disk: Disk, directory: string): Promise<boolean> {
  const names = await disk.list(directory);
  const inside = async (name: string): Promise<string[]> =>
    names.includes(name) ? disk.list(`${directory}/${name}`) : [];
  const log = await inside(logName);
  const snapshots = await inside(snapshotsName);
  return log.some((name) => sequenceOf(name) !== null) || snapshots.some((name) => name.endsWith(".snap"));
}

/**
 * Initializes a data directory. The identity file is written last, so its presence means that initialization completed.
 */
async function create(disk: Disk, directory: string, identity: StorageIdentity): Promise<void> {
  const nameBytes = Buffer.byteLength(identity.engine);
  if (!(nameBytes > 0 && nameBytes <= maxEngineNameBytes))
    throw new InvariantViolation(`invalid engine name "${identity.engine}": it must have 1 to 32 bytes`);
  await disk.makeDirectory(`${directory}/${logName}`);
  await disk.makeDirectory(`${directory}/${snapshotsName}`);
  // Make both subdirectories durable before any file is created. `findUnexpectedEntry` relies on this order, even after
  // a crash.
  await disk.syncDirectory(directory);
  const tail = await TailFile.open(disk, directory, identity, null);
  try {
    await tail.write({ segment: 0, batch: 0, chain: 0, segmentBytes: 0 });
  } finally {
    await tail.close();
  }
  await writeIdentityFile(disk, directory, identity);
}

function withFindings(
  log: RecoveredLog,
  findings: ReadonlyMap<GroupId, readonly string[]>,
): Map<GroupId, RecoveredGroup> {
  const groups = new Map(log.groups);
  for (const [id, found] of findings) {
    const group = groups.get(id) ?? { ...log.emptyGroup, log: new GroupLog({ index: 0, epoch: 0 }) };
    groups.set(id, { ...group, findings: [...found, ...group.findings] });
  }
  return groups;
}
