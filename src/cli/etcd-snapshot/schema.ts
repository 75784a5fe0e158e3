/** The buckets in which etcd 3.4 to 3.7 keep their state. docs/internals/etcd-snapshots.md describes their entries. */
import type { Lease } from "../../server/state-machine/leases.ts";
import { encoded } from "../../shared/wire/key-value-codec.ts";
import { Reader } from "../../shared/wire/reader.ts";
import { MAX_LEASE_TTL_SECONDS } from "../../shared/wire/validate-request.ts";
import type { Entry } from "./bolt-format.ts";
import { damaged } from "./errors.ts";

export const BUCKET_NAMES = [
  "alarm",
  "auth",
  "authRoles",
  "authUsers",
  "cluster",
  "key",
  "lease",
  "members",
  "members_removed",
  "meta",
] as const;
export type BucketName = (typeof BUCKET_NAMES)[number];

/** The keys of `meta` that hold the last finished and the last requested compaction, in key order. */
export const COMPACTION_KEYS: readonly string[] = ["finishedCompactRev", "scheduledCompactRev"];
/** A stored password hash that no password matches. Unlike an empty one, it lets root set a password. */
export const LOCKED_PASSWORD = "!";

const REVISION_BYTES = 17;
const SEPARATOR = "_".charCodeAt(0);
const TOMBSTONE = "t".charCodeAt(0);

/** The position of a change in the history. */
export interface Revision {
  readonly modRevision: number;
  readonly sub: number;
  readonly deleted: boolean;
}

export function encodeRevision({ modRevision, sub, deleted }: Revision): Buffer {
  const bytes = Buffer.alloc(REVISION_BYTES + Number(deleted), TOMBSTONE);
  bytes.writeBigInt64BE(BigInt(modRevision), 0);
  bytes[8] = SEPARATOR;
  bytes.writeBigInt64BE(BigInt(sub), 9);
  return bytes;
}

export function decodeRevision(bytes: Buffer): Revision {
  const deleted = bytes[REVISION_BYTES] === TOMBSTONE;
  if (bytes.length !== REVISION_BYTES + Number(deleted) || bytes[8] !== SEPARATOR)
    throw damaged(`the file is damaged: ${bytes.length} bytes from ${bytes.toString("hex", 0, 18)} are not a revision`);
  return { modRevision: Number(bytes.readBigUInt64BE(0)), sub: Number(bytes.readBigUInt64BE(9)), deleted };
}

export function encodeInt64(value: bigint): Buffer {
  const bytes = Buffer.alloc(8);
  bytes.writeBigInt64BE(value);
  return bytes;
}

export function encodeLease(lease: Lease): Entry {
  const value = encoded((w, { id, ttl, remainingTtl }) => {
    w.varint(remainingTtl);
    w.tag(0x18);
    w.varint(ttl);
    w.tag(0x10);
    w.varint64(id);
    w.tag(0x08);
  }, lease);
  return { key: encodeInt64(lease.id), value: bufferOf(value) };
}

export function decodeLease({ key, value }: Entry): Lease {
  const lease = { id: 0n, ttl: 0, remainingTtl: 0 };
  decoding(
    () => `lease ${key.toString("hex", 0, 8)}`,
    () => {
      for (const r = new Reader(value, "response"); r.position < r.length;) {
        const tag = r.tag(r.length);
        if (tag === 0x08) lease.id = r.int64(r.length);
        else if (tag === 0x10) lease.ttl = r.number(r.length);
        else if (tag === 0x18) lease.remainingTtl = r.number(r.length);
        else r.skip(tag, r.length);
      }
    },
  );
  const { id, ttl, remainingTtl } = lease;
  if (id === 0n || !key.equals(encodeInt64(id)) || ttl > MAX_LEASE_TTL_SECONDS)
    throw damaged(`the file is damaged: lease ${key.toString("hex", 0, 8)} has the ID ${id} and the TTL ${ttl}`);
  // etcd also raises a TTL that is too low when it loads a lease, and ignores a negative checkpoint.
  return { id, ttl: Math.max(ttl, 1), remainingTtl: Math.max(0, Math.min(remainingTtl, MAX_LEASE_TTL_SECONDS)) };
}

/** Runs a protobuf decoder, and reports its failure as damage to the part that `name` returns. */
export function decoding<T>(name: () => string, decode: () => T): T {
  try {
    return decode();
  } catch {
    throw damaged(`the file is damaged: ${name()} cannot be decoded`);
  }
}

/** Returns a view of the same memory. */
export function bufferOf(bytes: Uint8Array): Buffer {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
}
