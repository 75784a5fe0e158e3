/**
 * Encodes the file that Maintenance.Snapshot streams: a header, the keyspace image, padding and a SHA-256 digest. See
 * docs/internals/backup.md.
 */
import { createHash, randomBytes } from "node:crypto";
import { withSecret } from "../state-machine/auth/change.ts";
import type { Keyspace } from "../state-machine/keyspace.ts";
import type { ImageState } from "../state-machine/snapshot-writer.ts";
import { ETCD_CLUSTER_VERSION, QUORATE_VERSION } from "./version.ts";

/**
 * etcd's clients accept a download only if its length, excluding the digest, is a multiple of this size. The header
 * fills one sector.
 */
export const SECTOR_BYTES = 512;
export const DIGEST_BYTES = 32;
export const SNAPSHOT_FORMAT = 1;
const PIECE_BYTES = 256 * 1024;

export interface SnapshotHeader {
  readonly quorate: "snapshot";
  readonly format: number;
  /** The etcd storage version that the member reported. */
  readonly version: string;
  /** When the snapshot was saved, in milliseconds of wall-clock time. */
  readonly savedAt: number;
  readonly revision: number;
  readonly keys: number;
  readonly imageBytes: number;
  /** The Quorate version that encoded the file. Missing before 0.2.0. */
  readonly writer?: string;
  /** Set if the file was read from a directory that lacks acknowledged writes. */
  readonly incomplete?: true;
}

export interface SnapshotPiece {
  /** The piece's bytes, which are valid only until the next piece is requested. */
  readonly blob: Uint8Array;
  /** The number of bytes that follow this piece, excluding the digest. */
  readonly remaining: number;
}

/** The size of the file without its digest. */
export function bodyBytes(imageBytes: number): number {
  return SECTOR_BYTES * (1 + Math.ceil(imageBytes / SECTOR_BYTES));
}

/**
 * Encodes the keyspace as of the first call to `next`. A first pass measures the size, and yields null after each
 * slice.
 * @throws QuorateError IMAGE_OVERTAKEN, from `next`
 */
export function* snapshotPieces(
  keyspace: Keyspace,
  savedAt: number,
  incomplete = false,
): Generator<SnapshotPiece | null, void, undefined> {
  const { revision, keyCount: keys } = keyspace;
  const image = keyspace.freeze();
  let imageBytes = 0;
  for (const chunk of image.chunks(PIECE_BYTES, toPortableState)) {
    imageBytes += chunk.length;
    yield null;
  }
  const header: SnapshotHeader = {
    quorate: "snapshot",
    format: SNAPSHOT_FORMAT,
    version: ETCD_CLUSTER_VERSION,
    savedAt: Math.floor(savedAt),
    revision,
    keys,
    imageBytes,
    writer: QUORATE_VERSION,
    ...(incomplete && { incomplete }),
  };
  const hash = createHash("sha256");
  const piece = Buffer.alloc(PIECE_BYTES);
  let filled = piece.write(`${JSON.stringify(header).padEnd(SECTOR_BYTES - 1)}\n`);
  let remaining = bodyBytes(imageBytes);
  const flush = (): SnapshotPiece => {
    const blob = piece.fill(0, filled).subarray(0, remaining);
    hash.update(blob);
    remaining -= blob.length;
    filled = 0;
    return { blob, remaining };
  };
  // Do not yield between the two passes, because the image pins its history only while it is being read.
  for (let chunk of image.chunks(PIECE_BYTES, toPortableState)) {
    while (chunk.length > 0) {
      const part = chunk.subarray(0, PIECE_BYTES - filled);
      piece.set(part, filled);
      filled += part.length;
      chunk = chunk.subarray(part.length);
      if (filled === PIECE_BYTES) yield flush();
    }
  }
  if (remaining > 0) yield flush();
  yield { blob: hash.digest(), remaining: 0 };
}

/**
 * Removes the state that is specific to this cluster, and replaces the token secret. With the real secret, any reader
 * of the file could log in to the cluster as root.
 */
function toPortableState({ auth }: ImageState): ImageState {
  return {
    members: [],
    removedMembers: [],
    alarms: [],
    bootstrapId: 0n,
    requiredFormat: 1,
    auth: withSecret(auth, randomBytes(32).toString("base64url")),
  };
}
