/**
 * Verifies and loads an etcd snapshot: a bbolt file followed by its SHA-256 digest. Reads are synchronous, because a
 * command has nothing else to do, and most of them are of one page.
 */
import { createHash } from "node:crypto";
import { closeSync, fstatSync, openSync, readSync, statSync } from "node:fs";
import { QuorateError } from "../../errors.ts";
import { DIGEST_BYTES, SECTOR_BYTES } from "../../server/member/snapshot-file.ts";
import { Crc32c } from "../../server/state-machine/crc32c.ts";
import { memoryLimits } from "../../shared/node/memory-limit.ts";
import type { Progress } from "../backup/progress.ts";
import type { SnapshotStatus } from "../backup/snapshot-reader.ts";
import { isBolt, META_BYTES } from "./bolt-format.ts";
import { type BoltLayout, BoltReader, readBoltLayout, type Source } from "./bolt-reader.ts";
import { damaged } from "./errors.ts";
import { type Imported, importKeyspace } from "./import-keyspace.ts";

const MIB = 2 ** 20;
/** bbolt extends its file 16 MiB ahead, and a backup tool may append a digest to a copy of that file. */
const MAX_UNUSED_BYTES = 32 * MIB;
/** The heap that the command needs without any data, and the share of the rest that the garbage collector can spare. */
const RESERVED_HEAP_BYTES = 48 * MIB;
const HEAP_SHARE = 0.8;

export interface ReadOptions {
  readonly skipHashCheck?: boolean;
  /** Identifies the file in messages. Default: its path. */
  readonly name?: string;
  readonly progress: Progress;
  readonly warn: (message: string) => void;
}

export interface LoadOptions extends ReadOptions {
  /** If false, the keyspace is compacted at its revision, and the history needs no memory. Default: true. */
  readonly keepHistory?: boolean;
}

interface VerifiedFile {
  readonly sha256: Buffer;
  /** The size of the pages. */
  readonly size: number;
  readonly pass: (activity: string) => BoltReader;
}

/** Returns false for a path that cannot be read: the reader of Quorate's own snapshots reports why. */
export function isEtcdSnapshot(path: string): boolean {
  try {
    return statSync(path).isFile() && withSource(path, (file) => isBolt(file.read(0, Math.min(file.size, META_BYTES))));
  } catch {
    return false;
  }
}

export function loadEtcdSnapshot(path: string, options: LoadOptions): Imported & { readonly sha256: Buffer } {
  return withVerifiedFile(path, options, (file) => ({ ...load(file, true, options), sha256: file.sha256 }));
}

/** Makes the checks of a restore, but keeps no values or history in memory. */
export function etcdSnapshotStatus(path: string, options: ReadOptions): SnapshotStatus {
  return withVerifiedFile(path, options, (file) => {
    const { keyspace, version } = load(file, false, { ...options, keepHistory: false });
    const hash = contentHash(file.pass("hashing"));
    return { hash, revision: keyspace.revision, keys: keyspace.keyCount, size: file.size, version };
  });
}

/** Checks the size and the digest, in constant memory. */
export function verifyEtcdSnapshot(path: string, options: ReadOptions): void {
  withVerifiedFile(path, options, () => undefined);
}

/** Returns the memory that this process can use for a keyspace. */
export function keyspaceBudget(): number {
  const { heap, total } = memoryLimits();
  return Math.max(MIB, Math.floor((Math.min(heap, total) - RESERVED_HEAP_BYTES) * HEAP_SHARE));
}

/** The hash that `etcdutl snapshot status` prints. */
export function contentHash(reader: BoltReader): number {
  const crc = new Crc32c();
  for (const [name, entries] of reader.buckets()) {
    crc.byteString(name);
    for (const { key, value } of entries) {
      crc.byteString(key.toString("latin1"));
      crc.byteString(value.toString("latin1"));
    }
  }
  return crc.value;
}

function load(
  { sha256, pass }: VerifiedFile,
  keepValues: boolean,
  { warn, keepHistory = true }: LoadOptions,
): Imported {
  const reader: Pick<BoltReader, "buckets"> = { buckets: () => pass("reading").buckets() };
  const imported = importKeyspace(reader, { sha256, keepValues, keepHistory, maxBytes: keyspaceBudget() });
  for (const warning of imported.warnings) warn(warning);
  return imported;
}

function withVerifiedFile<T>(path: string, options: ReadOptions, use: (file: VerifiedFile) => T): T {
  const { name = path, progress } = options;
  try {
    return withSource(path, (source) => {
      const layout = readBoltLayout(source);
      const size = layout.pages * layout.pageBytes;
      const counted = (activity: string): Source => counting(source, progress.counter(`${activity} ${name}`, size));
      const sha256 = verifyDigest(counted("verifying"), layout, options);
      return use({ sha256, size, pass: (activity) => new BoltReader(counted(activity), layout) });
    });
  } catch (error) {
    if (!(error instanceof QuorateError)) throw error;
    throw new QuorateError(error.code, error.status, `${name}: ${error.message}`);
  }
}

/** Returns the digest of the file's content. */
function verifyDigest(source: Source, layout: BoltLayout, { skipHashCheck = false, warn }: ReadOptions): Buffer {
  const used = layout.pages * layout.pageBytes;
  const trailer = source.size % SECTOR_BYTES;
  if (source.size > used + MAX_UNUSED_BYTES || (trailer !== 0 && trailer !== DIGEST_BYTES)) {
    const problem = source.size > used + DIGEST_BYTES ? "too long" : "truncated";
    throw damaged(`the file is ${problem}: it has ${source.size} bytes, expected ${used + DIGEST_BYTES}`);
  }
  if (trailer === 0) {
    const problem =
      "the file has no checksum: it is truncated, or is a copy of etcd's member/snap/db, which can lack the latest writes";
    if (!skipHashCheck) throw damaged(problem, "run etcdctl snapshot save, or add --skip-hash-check to use it anyway");
    warn(problem);
  }
  const body = source.size - trailer;
  const hash = createHash("sha256");
  for (let at = 0; at < body; at += MIB) hash.update(source.read(at, Math.min(MIB, body - at)));
  const sha256 = hash.digest();
  const expected = source.read(body, trailer);
  if (trailer === 0 || sha256.equals(expected)) return sha256;
  const problem = `expected sha256 ${expected.toString("hex")}, got ${sha256.toString("hex")}: the file is damaged`;
  if (!skipHashCheck) throw damaged(problem);
  warn(problem);
  return sha256;
}

/** Counts the bytes of the pages that are read. A read often repeats the end of the one before it. */
function counting(source: Source, count: (bytes: number) => void): Source {
  let end = 0;
  const read = (position: number, length: number): Buffer => {
    const repeated = position < end && end <= position + length ? end - position : 0;
    count(length - repeated);
    end = position + length;
    return source.read(position, length);
  };
  return { size: source.size, read };
}

function withSource<T>(path: string, use: (source: Source) => T): T {
  const descriptor = openSync(path, "r");
  const read = (position: number, length: number): Buffer => {
    const bytes = Buffer.allocUnsafe(length);
    for (let filled = 0; filled < length;) {
      const count = readSync(descriptor, bytes, filled, length - filled, position + filled);
      if (count === 0) throw damaged("the file was truncated while it was being read");
      filled += count;
    }
    return bytes;
  };
  try {
    return use({ size: fstatSync(descriptor).size, read });
  } finally {
    closeSync(descriptor);
  }
}
