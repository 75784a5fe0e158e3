/**
 * A frozen keyspace (an "image") is a point-in-time view that is read incrementally while commands continue to be
 * applied.
 *
 * Freezing clones the tree in O(1), copies the small state (leases, members, alarms, users) and pins the history that
 * is readable at that moment. The pin is released when the last active reader finishes, when `release` is called, or
 * when it retains too much compacted history. In the last two cases a read in progress fails with IMAGE_OVERTAKEN, and
 * the caller must freeze the keyspace again.
 */
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { etcdErrors } from "../../shared/wire/etcd-errors.ts";
import { Writer } from "../../shared/wire/writer.ts";
import type { ActiveAlarm } from "./alarms.ts";
import { type AuthChange, writeAuthChange } from "./auth/change.ts";
import { Crc32c } from "./crc32c.ts";
import type { Lease } from "./leases.ts";
import { type Member, writeMember } from "./members.ts";
import type { Mvcc, Pin } from "./mvcc.ts";
import type { KeyRecord } from "./record.ts";
import { BlockKind, BlockWriter, FORMAT_VERSION, MAGIC } from "./snapshot-format.ts";
import type { Tree } from "./tree.ts";

/** Bytes hashed between yields, which takes one or two milliseconds. */
const HASH_SLICE_BYTES = 512 * 1024;

/** Bytes that each record counts towards `HASH_SLICE_BYTES` in addition to its key and value. */
const HASH_RECORD_BYTES = 64;

export interface KeyspaceHash {
  /** CRC-32C of all versions that are readable at revisions `compactRevision` to `hashRevision`. */
  readonly hash: number;
  readonly hashRevision: number;
  readonly compactRevision: number;
}

export interface KeyspaceImage {
  readonly revision: number;
  readonly compactRevision: number;
  /**
   * Encodes the image as a snapshot, in chunks of about `chunkBytes`. Each call to `next` encodes one chunk and reuses
   * the same buffer, so the caller must consume or copy a chunk before requesting the next.
   * @param edit returns the state to write in place of the frozen one
   * @throws QuorateError IMAGE_OVERTAKEN, from `next`
   */
  chunks(chunkBytes: number, edit?: StateEdit): Generator<Uint8Array, void, undefined>;
  /**
   * Computes the HashKV checksum up to `revision` (0 for the newest), yielding periodically. Members with the same
   * revision and compacted revision compute the same hash.
   * @throws QuorateError if the revision is compacted or in the future; IMAGE_OVERTAKEN, from `next`
   */
  hash(revision: number): Generator<void, KeyspaceHash, undefined>;
  /** Releases the pinned history. Call this if the image will not be read to the end. */
  release(): void;
}

/** The keyspace state captured by `freeze`. */
export interface ImageContent {
  readonly mvcc: Mvcc;
  readonly leases: readonly Lease[];
  readonly members: readonly Member[];
  readonly removedMembers: readonly bigint[];
  readonly bootstrapId: bigint;
  readonly requiredFormat: number;
  readonly alarms: readonly ActiveAlarm[];
  readonly auth: { readonly revision: number; readonly changes: readonly AuthChange[] };
}

/** The content of the state block. */
export type ImageState = Omit<ImageContent, "mvcc" | "leases">;
export type StateEdit = (state: ImageState) => ImageState;

export class FrozenKeyspace implements KeyspaceImage {
  readonly revision: number;
  readonly compactRevision: number;
  readonly #content: ImageContent;
  readonly #tree: Tree;
  readonly #compactRevisionChanges: readonly KeyRecord[];
  readonly #pin: Pin;
  /** The number of generators that have started and not finished. */
  #readers = 0;

  constructor(content: ImageContent) {
    const { mvcc } = content;
    this.#content = content;
    this.revision = mvcc.revision;
    this.compactRevision = mvcc.compactRevision;
    this.#tree = mvcc.cloneTree();
    this.#compactRevisionChanges = mvcc.changesOf(this.compactRevision);
    this.#pin = mvcc.pin();
  }

  release(): void {
    this.#content.mvcc.release(this.#pin);
  }

  *chunks(chunkBytes: number, edit?: StateEdit): Generator<Uint8Array, void, undefined> {
    this.#beginRead();
    try {
      for (const block of this.#blocks(chunkBytes, edit?.(this.#content) ?? this.#content)) {
        yield block;
        this.#checkPinned();
      }
    } finally {
      this.#endRead();
    }
  }

  *#blocks(chunkBytes: number, state: ImageState): Generator<Uint8Array, void, undefined> {
    const { leases } = this.#content;
    const block = new BlockWriter(chunkBytes);
    for (let i = 0; i < MAGIC.length; i++) block.number(MAGIC.charCodeAt(i));
    block.number(FORMAT_VERSION);
    block.number(this.revision);
    block.number(this.compactRevision + 1);
    yield block.finish(BlockKind.header);

    block.bytes(encodeState(state));
    yield block.finish(BlockKind.state);

    for (const lease of leases) {
      block.int64(lease.id);
      block.number(lease.ttl);
      block.number(lease.remainingTtl);
      if (block.isFull) yield block.finish(BlockKind.leases);
    }
    if (!block.isEmpty) yield block.finish(BlockKind.leases);

    let records = 0;
    const compactRevision = this.compactRevision;
    const cursor = this.#tree.cursor();
    for (let head = cursor.next(); head !== null; head = cursor.next()) {
      let record: KeyRecord | null = head;
      while (record !== null && !isCompactedTombstone(record, compactRevision)) {
        block.record(record, record !== head);
        records++;
        if (block.isFull) yield block.finish(BlockKind.records);
        record = record.modRevision <= compactRevision ? null : record.older;
      }
    }
    if (!block.isEmpty) yield block.finish(BlockKind.records);

    for (const change of this.#compactRevisionChanges) {
      block.record(change, false);
      if (block.isFull) yield block.finish(BlockKind.floor);
    }
    if (!block.isEmpty) yield block.finish(BlockKind.floor);

    for (const count of [leases.length, records, this.#compactRevisionChanges.length, this.#tree.live])
      block.number(count);
    yield block.finish(BlockKind.end);
  }

  hash(revision: number): Generator<void, KeyspaceHash, undefined> {
    const upTo = revision <= 0 ? this.revision : revision;
    if (upTo <= this.revision && upTo >= this.compactRevision) return this.#hash(upTo);
    // No reader will start, so the pin would otherwise never be released.
    if (this.#readers === 0) this.release();
    throw upTo > this.revision ? etcdErrors.futureRevision() : etcdErrors.compacted();
  }

  *#hash(upTo: number): Generator<void, KeyspaceHash, undefined> {
    this.#beginRead();
    try {
      const crc = new Crc32c();
      const compactRevision = this.compactRevision;
      let sliceBytes = 0;
      const cursor = this.#tree.cursor();
      for (let head = cursor.next(); head !== null; head = cursor.next()) {
        let record: KeyRecord | null = head;
        let isFirst = true;
        while (record !== null && !isCompactedTombstone(record, compactRevision)) {
          if (record.modRevision <= upTo) {
            hashRecord(crc, record, isFirst);
            isFirst = false;
            sliceBytes += record.key.length + record.value.length;
          }
          sliceBytes += HASH_RECORD_BYTES;
          if (sliceBytes >= HASH_SLICE_BYTES) {
            sliceBytes = 0;
            yield;
            this.#checkPinned();
          }
          record = record.modRevision <= compactRevision ? null : record.older;
        }
      }
      return { hash: crc.value, hashRevision: upTo, compactRevision };
    } finally {
      this.#endRead();
    }
  }

  #beginRead(): void {
    if (!this.#pin.held && !this.#content.mvcc.reacquire(this.#pin)) throw this.#overtakenError();
    this.#readers++;
  }

  #checkPinned(): void {
    if (!this.#pin.held) throw this.#overtakenError();
  }

  #endRead(): void {
    this.#readers--;
    if (this.#readers === 0) this.release();
  }

  #overtakenError(): QuorateError {
    return new QuorateError(
      "IMAGE_OVERTAKEN",
      GrpcStatus.aborted,
      `the snapshot view of revision ${this.revision} was released, or too much history was compacted while reading it; retry the operation`,
      { retryable: true },
    );
  }
}

/** Returns true for a tombstone at or before the compacted revision, which no read can observe. */
function isCompactedTombstone(record: KeyRecord, compactRevision: number): boolean {
  return record.deleted && record.modRevision <= compactRevision;
}

function hashRecord(crc: Crc32c, record: KeyRecord, withKey: boolean): void {
  if (withKey) {
    crc.number(record.key.length);
    crc.byteString(record.key);
  }
  crc.number(record.modRevision);
  crc.number(record.sub);
  crc.number(record.createRevision);
  crc.number(record.version);
  crc.int64(record.lease);
  crc.number(record.value.length);
  crc.byteString(record.value);
}

/**
 * Encodes the state block as a protobuf message:
 *
 *     { 2 member (repeated), 3 removed ID (repeated), 4 { 1 member ID, 2 alarm } (repeated),
 *       5 auth change (repeated), 6 auth revision, 7 bootstrap ID, 8 required command format }
 */
function encodeState({ members, removedMembers, alarms, auth, bootstrapId, requiredFormat }: ImageState): Uint8Array {
  const w = new Writer();
  if (requiredFormat > 1) {
    w.varint(requiredFormat);
    w.tag(0x40);
  }
  if (bootstrapId !== 0n) {
    w.varint64(bootstrapId);
    w.tag(0x38);
  }
  w.varint(auth.revision);
  w.tag(0x30);
  for (const change of auth.changes.toReversed()) {
    const start = w.written;
    writeAuthChange(w, change);
    w.lengthSince(start);
    w.tag(0x2a);
  }
  for (const { memberId, alarm } of alarms.toReversed()) {
    const start = w.written;
    w.varint(alarm);
    w.tag(0x10);
    w.varint64(memberId);
    w.tag(0x08);
    w.lengthSince(start);
    w.tag(0x22);
  }
  for (const id of removedMembers.toReversed()) {
    w.varint64(id);
    w.tag(0x18);
  }
  for (const member of members.toReversed()) writeMember(w, member);
  return w.finish();
}
