/**
 * Loads a snapshot (see `snapshot-format.ts`) from chunks that may be split at any offsets. The tree is built
 * bottom-up, without key lookups.
 *
 * Malformed input throws a `QuorateError` with code SNAPSHOT_DAMAGED, or SNAPSHOT_VERSION if its format version is
 * unknown, and produces no keyspace.
 */
import { GrpcStatus, QuorateError } from "../../errors.ts";
import type { LeaseId } from "../../shared/wire/kv.ts";
import { Reader } from "../../shared/wire/reader.ts";
import { Alarms } from "./alarms.ts";
import { Auth } from "./auth/auth.ts";
import { readAuthChange } from "./auth/change.ts";
import { HeapUsage } from "./heap-usage.ts";
import { type Lease, Leases } from "./leases.ts";
import { Members, readMember } from "./members.ts";
import { FIRST_REVISION, type MvccInitialState } from "./mvcc.ts";
import { type KeyRecord, makeRecord, recordBytes, setOlder } from "./record.ts";
import { BlockKind, FORMAT_VERSION, LEASE, MAGIC, MAX_BLOCK_BYTES, OLDER, SUB, TOMBSTONE } from "./snapshot-format.ts";
import { Tree } from "./tree.ts";
import type { TreeBuilder } from "./tree-builder.ts";

/** Size of a block's length prefix. */
const LENGTH_BYTES = 4;
const BUFFER_GROWTH = 8;

/** The state read from a snapshot. */
export interface LoadedState {
  readonly mvcc: MvccInitialState;
  readonly leases: Leases;
  readonly alarms: Alarms;
  readonly members: Members;
  readonly auth: Auth;
}

export class SnapshotReader {
  readonly #leases = new Leases();
  readonly #alarms = new Alarms();
  readonly #members = new Members();
  readonly #auth = new Auth();
  readonly #tree: TreeBuilder<Tree> = Tree.builder();
  /** All records newer than the compacted revision, in snapshot order. */
  readonly #changes: KeyRecord[] = [];
  /** The changes made at the compacted revision itself, read from the snapshot's floor blocks. */
  readonly #floor: KeyRecord[] = [];
  #revision = 0;
  #compactRevision = 0;
  #liveBytes = 0;
  readonly #heap = new HeapUsage();
  #liveKeys = 0;
  #records = 0;
  #last: KeyRecord | null = null;
  /** Kind of the last block; 0 before the first. */
  #lastBlockKind = 0;
  #blocks = 0;
  /** State of a partially received block: first its length prefix, then its content. */
  readonly #length = new Uint8Array(LENGTH_BYTES);
  #lengthFilled = 0;
  #block: Uint8Array | null = null;
  #blockLength = 0;
  #blockFilled = 0;

  push(chunk: Uint8Array): void {
    let offset = 0;
    while (offset < chunk.length) {
      if (this.#block !== null) {
        offset += this.#fillBlock(chunk.subarray(offset));
        continue;
      }
      if (this.#lastBlockKind === BlockKind.end) throw this.#damaged("unexpected data after its end");
      this.#length[this.#lengthFilled++] = chunk[offset++] as number;
      if (this.#lengthFilled < LENGTH_BYTES) continue;
      this.#lengthFilled = 0;
      const length = readLength(this.#length);
      if (length < 1 || length > MAX_BLOCK_BYTES) throw this.#damaged(`a block of ${length} bytes`);
      if (chunk.length - offset >= length) {
        this.#readBlock(chunk.subarray(offset, offset + length));
        offset += length;
      } else {
        this.#block = new Uint8Array(0);
        this.#blockLength = length;
        this.#blockFilled = 0;
      }
    }
  }

  /**
   * Copies the start of `bytes` into the incomplete block, and parses the block once it is complete. Returns the number
   * of bytes consumed.
   */
  #fillBlock(bytes: Uint8Array): number {
    let block = this.#block as Uint8Array;
    const taken = Math.min(this.#blockLength - this.#blockFilled, bytes.length);
    const needed = this.#blockFilled + taken;
    if (needed > block.length) {
      // A damaged snapshot may declare a wrong length, so the buffer grows only with the bytes that have arrived.
      this.#block = new Uint8Array(Math.min(this.#blockLength, BUFFER_GROWTH * needed));
      this.#block.set(block);
      block = this.#block;
    }
    block.set(bytes.subarray(0, taken), this.#blockFilled);
    this.#blockFilled += taken;
    if (this.#blockFilled === this.#blockLength) {
      this.#block = null;
      this.#readBlock(block);
    }
    return taken;
  }

  finish(): LoadedState {
    if (this.#lastBlockKind !== BlockKind.end || this.#lengthFilled > 0 || this.#block !== null) {
      throw this.#damaged("it ends too early");
    }
    const mvcc = {
      tree: this.#tree.finish(),
      revision: this.#revision,
      compactRevision: this.#compactRevision,
      changes: this.#floor.concat(this.#orderedChanges()),
      liveBytes: this.#liveBytes,
      heap: this.#heap,
    };
    return { mvcc, leases: this.#leases, alarms: this.#alarms, members: this.#members, auth: this.#auth };
  }

  #readBlock(block: Uint8Array): void {
    this.#blocks++;
    const kind = block[0] as number;
    const repeats = kind === BlockKind.leases || kind === BlockKind.records || kind === BlockKind.floor;
    // The header and state blocks must each appear exactly once. Optional block kinds may be absent.
    const expected = this.#lastBlockKind < BlockKind.state ? this.#lastBlockKind + 1 : kind;
    if (kind !== expected || kind < this.#lastBlockKind || (kind === this.#lastBlockKind && !repeats)) {
      throw this.#damaged(`a block of kind ${kind} after one of kind ${this.#lastBlockKind}`);
    }
    this.#lastBlockKind = kind;
    const r = new Reader(block, "request");
    r.position = 1;
    try {
      switch (kind) {
        case BlockKind.header:
          return this.#readHeader(r);
        case BlockKind.state:
          return this.#readState(r);
        case BlockKind.leases:
          return this.#readLeases(r);
        case BlockKind.records:
          return this.#readRecords(r);
        case BlockKind.floor:
          return this.#readFloor(r);
        case BlockKind.end:
          return this.#readEnd(r);
        default:
          throw this.#damaged(`a block of kind ${kind}`);
      }
    } catch (error) {
      if (error instanceof QuorateError && error.code === "MALFORMED_REQUEST") {
        throw this.#damaged(`a block that cannot be read at byte ${r.position}`, error);
      }
      throw error;
    }
  }

  #readHeader(r: Reader): void {
    for (let i = 0; i < MAGIC.length; i++) {
      if (this.#number(r) !== MAGIC.charCodeAt(i)) throw this.#damaged("the snapshot header is missing");
    }
    const version = this.#number(r);
    if (version !== FORMAT_VERSION) {
      throw new QuorateError(
        "SNAPSHOT_VERSION",
        GrpcStatus.failedPrecondition,
        `the snapshot has format version ${version}, but this release reads version ${FORMAT_VERSION}; run the release that wrote it`,
      );
    }
    this.#revision = this.#number(r);
    this.#compactRevision = this.#number(r) - 1;
    if (this.#revision < FIRST_REVISION || this.#compactRevision > this.#revision) {
      throw this.#damaged(`revision ${this.#revision} compacted to ${this.#compactRevision}`);
    }
    if (r.position < r.length) throw this.#damaged("a header that is too long");
  }

  #readState(r: Reader): void {
    while (r.position < r.length) {
      const tag = r.tag(r.length);
      if (tag === 0x12) this.#members.restore(readMember(r, r.lengthDelimited(r.length)));
      else if (tag === 0x18) this.#members.restoreRemoved(r.uint64(r.length));
      else if (tag === 0x22) this.#readAlarm(r, r.lengthDelimited(r.length));
      else if (tag === 0x2a) this.#readAuthChange(r, r.lengthDelimited(r.length));
      else if (tag === 0x30) this.#auth.revision = this.#number(r);
      else if (tag === 0x38) this.#members.bootstrapId = r.uint64(r.length);
      else if (tag === 0x40) this.#members.requiredFormat = this.#number(r);
      else r.skip(tag, r.length);
    }
  }

  #readAlarm(r: Reader, end: number): void {
    let memberId = 0n;
    let alarm = 0;
    while (r.position < end) {
      const tag = r.tag(end);
      if (tag === 0x08) memberId = r.uint64(end);
      else if (tag === 0x10) alarm = r.number(end);
      else r.skip(tag, end);
    }
    this.#alarms.activate(memberId, alarm);
  }

  #readAuthChange(r: Reader, end: number): void {
    const change = readAuthChange(r, end);
    if (change === null) throw this.#damaged("an invalid user or role record");
    try {
      this.#auth.apply(change);
    } catch (error) {
      throw this.#damaged("inconsistent users and roles", error);
    }
  }

  #readLeases(r: Reader): void {
    while (r.position < r.length) {
      const id = r.int64(r.length);
      const lease: Lease = { id, ttl: this.#number(r), remainingTtl: this.#number(r) };
      if (!this.#leases.restore(lease)) throw this.#damaged(`lease ${id} twice`);
    }
  }

  #readRecords(r: Reader): void {
    while (r.position < r.length) {
      const record = this.#readRecord(r, this.#last);
      if (record.modRevision > this.#compactRevision) this.#changes.push(record);
      else if (record.deleted) throw this.#damaged("an unreachable tombstone");
      if (this.#last !== null && record.key === this.#last.key) {
        // Older versions follow, newest first, down to the version that is visible at the compacted revision.
        if (this.#last.modRevision <= this.#compactRevision) throw this.#damaged("an unreachable key version");
        if (!isBefore(record, this.#last)) throw this.#damaged("versions of a key that are not in order");
        setOlder(this.#last, record);
        this.#heap.olderVersion(record, 1);
      } else {
        if (!this.#tree.push(record)) throw this.#damaged("keys that are not in order");
        this.#heap.changed(record);
        if (!record.deleted) {
          this.#liveKeys++;
          this.#liveBytes += recordBytes(record);
          if (record.lease !== 0n && this.#leases.get(record.lease) === null) {
            throw this.#damaged(`a key on lease ${record.lease}, which does not exist`);
          }
          this.#leases.attach(record.key, record.lease, 0n);
        }
      }
      this.#last = record;
      this.#records++;
    }
  }

  #readFloor(r: Reader): void {
    while (r.position < r.length) {
      const record = this.#readRecord(r, null);
      if (record.modRevision !== this.#compactRevision || record.sub !== this.#floor.length) {
        throw this.#damaged("changes of the compacted revision that are not in order");
      }
      this.#floor.push(record);
    }
  }

  #readRecord(r: Reader, previous: KeyRecord | null): KeyRecord {
    const flags = this.#number(r);
    let key: string;
    if ((flags & OLDER) === 0) {
      key = r.byteString(r.length);
      if (previous !== null && previous.key === key) throw this.#damaged("a duplicate key");
    } else {
      if (previous === null) throw this.#damaged("an older version without a key");
      key = previous.key;
    }
    const modRevision = this.#number(r);
    if (modRevision <= FIRST_REVISION || modRevision > this.#revision) {
      throw this.#damaged(`a change of revision ${modRevision} in a snapshot of ${this.#revision}`);
    }
    const sub = (flags & SUB) === 0 ? 0 : this.#number(r);
    if ((flags & TOMBSTONE) !== 0) return makeRecord(key, 0, modRevision, 0, "", 0n, sub, true, null);
    const createRevision = modRevision - this.#number(r);
    const version = this.#number(r);
    if (createRevision <= FIRST_REVISION || version < 1) {
      throw this.#damaged(`a version ${version} of a key created by revision ${createRevision}`);
    }
    const lease = (flags & LEASE) === 0 ? 0n : this.#internLeaseId(r.int64(r.length));
    const value = r.byteString(r.length);
    return makeRecord(key, createRevision, modRevision, version, value, lease, sub, false, null);
  }

  /**
   * Returns the stored lease's own bigint ID, so that its records share one object. Returns `id` itself if the lease
   * does not exist, because an old version of a key may refer to a revoked lease.
   */
  #internLeaseId(id: LeaseId): LeaseId {
    return this.#leases.get(id)?.id ?? id;
  }

  #readEnd(r: Reader): void {
    const expected = [this.#number(r), this.#number(r), this.#number(r), this.#number(r)].join(", ");
    const found = [this.#leases.size, this.#records, this.#floor.length, this.#liveKeys].join(", ");
    if (expected !== found) {
      throw this.#damaged(
        `it has ${found} leases, records, compacted-revision changes and live keys, expected ${expected}`,
      );
    }
    if (r.position < r.length) throw this.#damaged("a trailer that is too long");
  }

  /**
   * Sorts the changes by revision and `sub`. Every revision after the compacted one must have at least one change, and
   * its changes must be numbered from 0 without gaps.
   */
  #orderedChanges(): KeyRecord[] {
    const changes = this.#changes;
    const first = Math.max(this.#compactRevision, FIRST_REVISION) + 1;
    const revisions = this.#revision - first + 1;
    if (revisions > changes.length) throw this.#damaged(`${changes.length} changes for ${revisions} revisions`);
    // Counting sort: compute the index at which each revision's changes start.
    const starts = new Uint32Array(revisions + 1);
    for (const { modRevision } of changes) starts[modRevision - first + 1] = (starts[modRevision - first + 1] ?? 0) + 1;
    for (let i = 1; i <= revisions; i++) starts[i] = (starts[i] ?? 0) + (starts[i - 1] ?? 0);
    const ordered: (KeyRecord | null)[] = changes.map(() => null);
    for (const change of changes) {
      const index = (starts[change.modRevision - first] ?? 0) + change.sub;
      if (index >= (starts[change.modRevision - first + 1] ?? 0) || ordered[index] !== null) {
        throw this.#damaged(`change ${change.sub} of revision ${change.modRevision} is duplicated or follows a gap`);
      }
      ordered[index] = change;
    }
    const emptyIndex = starts.findIndex((start, index) => index < revisions && start === starts[index + 1]);
    if (emptyIndex >= 0) throw this.#damaged(`no change of revision ${first + emptyIndex}`);
    // Free this list before the next is built, because a full member has little heap to spare.
    changes.length = 0;
    return ordered as KeyRecord[];
  }

  #number(r: Reader): number {
    const value = r.number(r.length);
    if (value < 0) throw this.#damaged(`a negative number ${value}`);
    return value;
  }

  #damaged(detail: string, cause?: unknown): QuorateError {
    return new QuorateError(
      "SNAPSHOT_DAMAGED",
      GrpcStatus.dataLoss,
      `the snapshot is damaged: ${detail} (block ${this.#blocks}); keep the file, and recover from other members or a backup`,
      { cause },
    );
  }
}

function isBefore(a: KeyRecord, b: KeyRecord): boolean {
  return a.modRevision < b.modRevision || (a.modRevision === b.modRevision && a.sub < b.sub);
}

function readLength(bytes: Uint8Array): number {
  return new DataView(bytes.buffer).getUint32(0, true);
}
