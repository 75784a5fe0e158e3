/** Lists and reads the log segments and snapshots of a data directory, including those set aside. Writes nothing. */
import type { Disk, DiskFile, GroupId } from "../../../environment.ts";
import { EntryKind, type Position } from "../../consensus/engine.ts";
import { decodeMembershipEntry, type Membership } from "../../consensus/membership.ts";
import { isIoError, isMissing } from "../errors.ts";
import { logName, snapshotsName } from "../open-storage.ts";
import { RecordType } from "../record.ts";
import { maxSegmentFileBytes } from "../replay.ts";
import { decodeSegmentHeader, type SegmentHeader, segmentHeaderBytes, sequenceOf } from "../segment.ts";
import { isSetAside, originalName } from "../set-aside.ts";
import {
  decodeSnapshotHeader,
  fixedHeaderBytes,
  type SnapshotHeader,
  snapshotHeaderBytes,
} from "../snapshot-format.ts";
import { parseSnapshotName } from "../snapshots.ts";
import type { StorageIdentity } from "../storage.ts";
import { readWhole } from "../whole-file.ts";
import { type SegmentPart, salvageSegment } from "./segment.ts";

const PAGE_BYTES = 4096;

export interface SalvagedSegment {
  readonly path: string;
  readonly sequence: number;
  readonly size: number;
  /** Null if the header is damaged. */
  readonly header: SegmentHeader | null;
  readonly parts: readonly SegmentPart[];
}

export interface StoredSnapshot extends Position {
  readonly path: string;
  /** Null if the header is damaged. The position then comes from the file name. */
  readonly header: SnapshotHeader | null;
}

/**
 * Yields the segments, oldest first, skipping a file whose content equals the previous one's. A segment of another
 * cluster is reported as entirely lost. `durableBatch` is the tail hint's batch number, or 0 if there is no hint.
 */
export async function* salvageSegments(
  disk: Disk,
  directory: string,
  { clusterId }: StorageIdentity,
  durableBatch: number,
): AsyncGenerator<SalvagedSegment> {
  const files = [];
  for (const { name, path } of await filesOf(disk, directory, logName)) {
    const sequence = sequenceOf(name);
    if (sequence === null) continue;
    files.push({ path, sequence, header: decodeSegmentHeader(await readWhole(disk, path, segmentHeaderBytes)) });
  }
  files.sort((a, b) => a.sequence - b.sequence);
  let previous: Buffer = Buffer.alloc(0);
  for (const { path, sequence, header } of files) {
    const isForeign = header !== null && header.clusterId !== clusterId;
    const bytes: Buffer = await readWhole(disk, path, isForeign ? 0 : maxSegmentFileBytes);
    // A copy that was set aside usually equals its original.
    if (bytes.length > 0 && previous.equals(bytes)) continue;
    previous = bytes;
    const next = files.find((file) => file.sequence > sequence);
    const durable = next === undefined ? durableBatch : (next.header?.firstBatch ?? 1) - 1;
    const own = isForeign ? null : header;
    yield { path, sequence, size: bytes.length, header: own, parts: salvageSegment(bytes, own, durable) };
  }
}

/** Returns the snapshots of a group, whether or not they are intact. */
export async function storedSnapshots(disk: Disk, directory: string, group: GroupId): Promise<StoredSnapshot[]> {
  const found: StoredSnapshot[] = [];
  for (const { name, path } of await filesOf(disk, directory, snapshotsName)) {
    const named = parseSnapshotName(name);
    if (named?.group !== group) continue;
    const headerBytes = snapshotHeaderBytes(await readWhole(disk, path, fixedHeaderBytes));
    const header = headerBytes === null ? null : decodeSnapshotHeader(await readWhole(disk, path, headerBytes));
    const { index, epoch } = header?.meta ?? named;
    found.push({ path, header, index, epoch });
  }
  return found;
}

/**
 * Returns the membership with the highest position among all readable entries and snapshot headers, or null if there is
 * none.
 */
export async function newestMembership(
  disk: Disk,
  directory: string,
  identity: StorageIdentity,
  group: GroupId,
): Promise<Membership | null> {
  const found: (Position & { readonly membership: Membership })[] = [];
  for (const { header } of await storedSnapshots(disk, directory, group)) if (header !== null) found.push(header.meta);
  for await (const { parts } of salvageSegments(disk, directory, identity, 0)) {
    for (const part of parts) {
      if (part.is === "lost" || part.group !== group || !part.isIntact) continue;
      if (part.type === RecordType.entry && part.kind === EntryKind.membership)
        found.push({ index: part.index, epoch: part.epoch, membership: decodeMembershipEntry(part.data).membership });
    }
  }
  return found.sort((a, b) => a.epoch - b.epoch || a.index - b.index).at(-1)?.membership ?? null;
}

/** Lists the files of a folder with their original names. Files that were set aside are older, and come first. */
async function filesOf(disk: Disk, directory: string, folder: string): Promise<{ name: string; path: string }[]> {
  const names = await disk.list(`${directory}/${folder}`).catch((error: unknown): string[] => {
    if (isMissing(error)) return [];
    throw error;
  });
  const ordered = [...names.filter(isSetAside), ...names.filter((name) => !isSetAside(name))];
  return ordered.map((name) => ({ name: originalName(name), path: `${directory}/${folder}/${name}` }));
}

/** Wraps a disk so that unreadable pages are returned as zeros, and fail their checksums like any other damage. */
export function skippingBadSectors(disk: Disk): Disk {
  return {
    open: async (path, mode) => {
      const file = await disk.open(path, mode);
      return {
        path,
        size: () => file.size(),
        read: (into, offset) => readAroundErrors(file, into, offset),
        write: (pieces, offset) => file.write(pieces, offset),
        sync: () => file.sync(),
        writeAndSync: (pieces, offset) => file.writeAndSync(pieces, offset),
        truncate: (size) => file.truncate(size),
        close: () => file.close(),
      };
    },
    list: (directory) => disk.list(directory),
    makeDirectory: (directory) => disk.makeDirectory(directory),
    rename: (from, to) => disk.rename(from, to),
    remove: (path) => disk.remove(path),
    syncDirectory: (directory) => disk.syncDirectory(directory),
    lock: (directory, options) => disk.lock(directory, options),
  };
}

/**
 * Reads from a file. After an IO error, retries only up to the next page boundary, and returns zeros if that fails too.
 * The caller must continue after a short read.
 */
async function readAroundErrors(file: DiskFile, into: Uint8Array, offset: number): Promise<number> {
  try {
    return await file.read(into, offset);
  } catch (error) {
    if (!isIoError(error)) throw error;
  }
  const pageRest = PAGE_BYTES - (offset % PAGE_BYTES);
  if (into.length > pageRest) return await readAroundErrors(file, into.subarray(0, pageRest), offset);
  return into.fill(0).length;
}
