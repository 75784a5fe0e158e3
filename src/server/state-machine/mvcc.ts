/**
 * Multi-version concurrency control (MVCC), as in etcd's `mvcc` package.
 *
 * All changes of a write transaction get the next revision and are ordered by `sub`; `end` commits them. Reads within
 * the transaction see its changes immediately. Three structures share the records (see the diagram in `record.ts`):
 *
 *     tree     the newest record of each key, including tombstones
 *     chains   a link from each record to the key's previous version
 *     history  all changes in revision order
 *
 * Compaction has two phases. `compact` takes effect immediately: reads below the revision are rejected, and unreadable
 * versions stop counting towards `historyBytes`. `sweep` then frees their memory incrementally, with no visible effect.
 * It walks the history in order and truncates the version chain after each compacted change. All versions older than
 * such a change are unreadable, so no search is needed.
 *
 * A frozen image also reads the chains, back to the compacted revision at the time of the freeze. It holds a pin that
 * stops the sweep at that revision. A pin that retains more than `maxPinnedBytes` is released by force.
 */
import { InvariantViolation } from "../../errors.ts";
import { etcdErrors } from "../../shared/wire/etcd-errors.ts";
import type { ByteString, LeaseId } from "../../shared/wire/kv.ts";
import { UNCOUNTED_KEY_BYTES } from "./heap-size.ts";
import { HeapUsage, tombstoneHeapBytes } from "./heap-usage.ts";
import { History } from "./history.ts";
import { type KeyRecord, makeRecord, makeTombstone, recordBytes, setOlder } from "./record.ts";
import { Tree } from "./tree.ts";
import type { Visitor } from "./tree-walk.ts";

/** The revision of a new store. As in etcd, the first write creates revision 2. */
export const FIRST_REVISION = 1;

/**
 * The highest revision that a revision bump may set. It leaves about 10^15 further revisions before the limit of 2^53.
 */
export const MAX_BUMPED_REVISION = 8e15;

/** The compacted revision of a store that was never compacted. */
const NEVER_COMPACTED = -1;

/**
 * Records swept by each write after a compaction, so that sweeping completes even without explicit calls to `sweep`.
 */
const SWEPT_PER_WRITE = 4;
/** Records swept at a time while the heap is above `sweepAboveBytes`. */
const SWEPT_WHEN_FULL = 64;

/** While `held` is true, prevents the versions visible at revision `floor` or later from being swept. */
export interface Pin {
  readonly floor: number;
  held: boolean;
}

/** The initial state of a store that is loaded from a snapshot. */
export interface MvccInitialState {
  readonly tree: Tree;
  readonly revision: number;
  readonly compactRevision: number;
  /** All changes from `compactRevision` on, in order. */
  readonly changes: Iterable<KeyRecord>;
  readonly liveBytes: number;
  /** Absent in a state that is only converted, and never served. */
  readonly heap?: HeapUsage;
}

export class Mvcc {
  readonly heap: HeapUsage;
  /** While records take more heap than this, each change sweeps. Otherwise a replayed log would outrun the sweep. */
  sweepAboveBytes: number = Number.POSITIVE_INFINITY;
  readonly #tree: Tree;
  readonly #history: History = new History();
  readonly #pins: Set<Pin> = new Set();
  readonly #maxPinnedBytes: number;
  #revision: number;
  #compactRevision: number;
  #liveBytes: number;
  /** The value of `history.superseded` at the compacted revision. */
  #freed = 0;
  /** The history index of the next change to sweep. */
  #swept = 0;
  /** The revision of the last change swept. Initially the compacted revision. */
  #sweptRevision: number;
  /** The number of changes in the current write transaction. */
  #pendingChanges = 0;

  /** @param maxPinnedBytes bytes of compacted history that a pin may retain before it is released by force */
  constructor(maxPinnedBytes: number, initial?: MvccInitialState) {
    this.#maxPinnedBytes = maxPinnedBytes;
    this.#tree = initial?.tree ?? new Tree();
    this.#revision = initial?.revision ?? FIRST_REVISION;
    this.#compactRevision = initial?.compactRevision ?? NEVER_COMPACTED;
    this.#sweptRevision = this.#compactRevision;
    this.#liveBytes = initial?.liveBytes ?? 0;
    this.heap = initial?.heap ?? new HeapUsage();
    for (const record of initial?.changes ?? []) {
      // Versions superseded at the compacted revision itself are not in the store, so they count as 0 bytes.
      this.#history.push(record, record.modRevision > this.#compactRevision ? supersededBytes(record) : 0);
      if (record.modRevision > this.#compactRevision) continue;
      this.#swept++;
      if (record.deleted) this.heap.floor += tombstoneHeapBytes(record);
    }
  }

  /** The newest committed revision. */
  get revision(): number {
    return this.#revision;
  }

  /** The revision that reads see. In a transaction that has made a change, this is the transaction's new revision. */
  get readRevision(): number {
    return this.#pendingChanges > 0 ? this.#revision + 1 : this.#revision;
  }

  /** The oldest readable revision, or `NEVER_COMPACTED`. */
  get compactRevision(): number {
    return this.#compactRevision;
  }

  get keyCount(): number {
    return this.#tree.live;
  }

  /** Bytes of the newest versions of live keys. */
  get liveBytes(): number {
    return this.#liveBytes;
  }

  /** Bytes of older versions that can still be read, and of tombstones. */
  get historyBytes(): number {
    return this.#history.superseded - this.#freed;
  }

  /** Estimated heap space of live data and history. */
  get heapBytes(): number {
    const { reachable, adjustment, floor } = this.heap;
    // This bound is less exact than `reachable`, but it falls as soon as history is compacted.
    const bound = this.#liveBytes + this.historyBytes + adjustment + this.#tree.size * UNCOUNTED_KEY_BYTES;
    return Math.max(0, Math.min(reachable, bound)) + floor;
  }

  /** Bytes that have become history since the store was created or loaded, including compacted ones. */
  get supersededBytes(): number {
    return this.#history.superseded;
  }

  // Reading

  /** Returns the newest version of a key, or null if the key does not exist. */
  get(key: ByteString): KeyRecord | null {
    const head = this.#tree.get(key);
    return head === undefined || head.deleted ? null : head;
  }

  /** Returns a key's version at `revision`, which must not be compacted, or null if the key did not exist then. */
  getAt(key: ByteString, revision: number): KeyRecord | null {
    const head = this.#tree.get(key);
    return head === undefined ? null : versionAt(head, revision);
  }

  /**
   * Visits live keys in [`from`, `to`) in ascending order until the visitor returns false. A null `to` is unbounded.
   */
  visit(from: ByteString, to: ByteString | null, visitor: Visitor): void {
    this.#tree.visit(from, to, true, visitor);
  }

  visitDescending(from: ByteString, to: ByteString | null, visitor: Visitor): void {
    this.#tree.visitDescending(from, to, true, visitor);
  }

  /** Like `visit`, but at the given revision. The cost includes every key in the range, even deleted ones. */
  visitAt(from: ByteString, to: ByteString | null, revision: number, visitor: Visitor): void {
    this.#tree.visit(from, to, false, (head) => {
      const record = versionAt(head, revision);
      return record === null || visitor(record);
    });
  }

  visitDescendingAt(from: ByteString, to: ByteString | null, revision: number, visitor: Visitor): void {
    this.#tree.visitDescending(from, to, false, (head) => {
      const record = versionAt(head, revision);
      return record === null || visitor(record);
    });
  }

  /** Counts the live keys in [`from`, `to`) in O(log n). */
  count(from: ByteString, to: ByteString | null): number {
    return this.#tree.count(from, to);
  }

  /**
   * Counts the keys in [`from`, `to`) at a revision. Scans either the changes since that revision or the keys in the
   * range, whichever are fewer, because a client that pages through a large range triggers this for every page.
   */
  countAt(from: ByteString, to: ByteString | null, revision: number): number {
    let count = this.#tree.count(from, to);
    const since = this.#history.indexOf(revision + 1);
    if (this.#history.end - since > count) {
      count = 0;
      this.visitAt(from, to, revision, () => ++count > 0);
      return count;
    }
    this.#history.forEach(since, ({ key, deleted, older }) => {
      if (key < from || (to !== null && key >= to)) return true;
      if (!deleted) count--;
      if (older !== null && !older.deleted) count++;
      return true;
    });
    return count;
  }

  /** Visits the changes from revision `from` onwards, in order. */
  forEachChange(from: number, visit: Visitor): void {
    if (from < this.#compactRevision)
      throw new InvariantViolation(`changes from ${from} on are compacted: ${this.#compactRevision}`);
    this.#history.forEach(this.#history.indexOf(from), visit);
  }

  /** See `HistorySource.previous`. */
  previous(record: KeyRecord): KeyRecord | null {
    // The previous version is the one at `modRevision - 1`, which must be readable. Skip versions of the same revision,
    // because a transaction can put and then delete a key.
    if (record.version === 1 || record.modRevision <= this.#compactRevision) return null;
    let older = record.older;
    while (older !== null && older.modRevision === record.modRevision) older = older.older;
    return older === null || older.deleted ? null : older;
  }

  // Writing

  /** Puts a new version of a key. */
  put(key: ByteString, value: ByteString, lease: LeaseId): void {
    const head = this.#tree.get(key);
    const older = head ?? null;
    const isLive = older !== null && !older.deleted;
    const revision = this.#revision + 1;
    const record = makeRecord(
      // All versions of a key share one key string.
      head?.key ?? key,
      isLive ? older.createRevision : revision,
      revision,
      isLive ? older.version + 1 : 1,
      value,
      lease,
      this.#pendingChanges++,
      false,
      older,
    );
    this.#tree.set(record);
    this.#recordChange(record);
  }

  /** Deletes a key. `head` must be its newest version and not a tombstone. */
  delete(head: KeyRecord): void {
    const tombstone = makeTombstone(head.key, this.#revision + 1, this.#pendingChanges++, head);
    this.#tree.set(tombstone);
    this.#recordChange(tombstone);
  }

  #recordChange(record: KeyRecord): void {
    this.#history.push(record, supersededBytes(record));
    this.#liveBytes += liveBytesChange(record);
    const { heap } = this;
    heap.changed(record);
    while (heap.reachable + heap.floor > this.sweepAboveBytes) if (!this.sweep(SWEPT_WHEN_FULL)) break;
  }

  /**
   * Commits the write transaction, and sweeps up to `SWEPT_PER_WRITE` compacted records if it made a change. Returns
   * the store's revision, which advances only if the transaction made a change.
   */
  end(): number {
    if (this.#pendingChanges > 0) {
      this.#revision++;
      this.#pendingChanges = 0;
      if (this.#swept < this.#history.end && this.#history.at(this.#swept).modRevision <= this.#compactRevision) {
        this.sweep(SWEPT_PER_WRITE);
      }
    }
    return this.#revision;
  }

  // Compaction

  /**
   * Makes all revisions before `revision` unreadable, and releases any pin that then retains more than
   * `maxPinnedBytes`.
   * @throws QuorateError if the revision is already compacted or is in the future
   */
  compact(revision: number): void {
    if (revision <= this.#compactRevision) throw etcdErrors.compacted();
    if (revision > this.#revision) throw etcdErrors.futureRevision();
    this.#compactRevision = revision;
    this.#freed = this.#history.supersededUpTo(revision);
    for (const pin of this.#pins) {
      if (this.#freed - this.#history.supersededUpTo(pin.floor) > this.#maxPinnedBytes) this.release(pin);
    }
  }

  /**
   * Advances the store to `revision` and compacts to it. Skipping revisions is safe, because snapshots and watches need
   * consecutive revisions only after the compacted one. Does nothing if the store has already reached `revision`.
   * @throws QuorateError if `revision` is above `MAX_BUMPED_REVISION`
   */
  bump(revision: number): void {
    if (revision > MAX_BUMPED_REVISION) throw etcdErrors.futureRevision();
    if (revision <= this.#revision) return;
    this.#revision = revision;
    this.compact(revision);
  }

  /**
   * Returns the smallest compaction revision that shrinks `historyBytes` to `keptBytes`, or null if it is within the
   * budget.
   */
  compactionTarget(budgetBytes: number, keptBytes: number = budgetBytes / 2): number | null {
    if (this.historyBytes <= budgetBytes) return null;
    const target = this.#history.revisionSuperseding(this.#history.superseded - keptBytes);
    return Math.min(target, this.#revision);
  }

  /** Frees the memory of up to `maxRecords` compacted changes. Returns true if more can be freed now. */
  sweep(maxRecords: number): boolean {
    let floor = this.#compactRevision;
    for (const pin of this.#pins) floor = Math.min(floor, pin.floor);
    const history = this.#history;
    const until = Math.min(history.end, this.#swept + maxRecords);
    let more = false;
    if (floor > this.#sweptRevision) this.heap.floor = 0;
    while (this.#swept < history.end) {
      const record = history.at(this.#swept);
      if (record.modRevision > floor) break;
      if (this.#swept === until) {
        more = true;
        break;
      }
      if (record.older !== null) this.heap.olderVersion(record.older, -1);
      setOlder(record, null);
      if (record.deleted && this.#tree.get(record.key) === record) {
        this.#tree.delete(record.key);
        this.heap.reachable -= tombstoneHeapBytes(record);
      }
      if (record.deleted && record.modRevision === floor) this.heap.floor += tombstoneHeapBytes(record);
      this.#sweptRevision = record.modRevision;
      this.#swept++;
    }
    history.dropBefore(Math.min(this.#swept, history.indexOf(floor)));
    return more;
  }

  /** Prevents the currently readable versions from being swept until the pin is released. */
  pin(): Pin {
    const pin = { floor: this.#compactRevision, held: true };
    this.#pins.add(pin);
    return pin;
  }

  release(pin: Pin): void {
    pin.held = false;
    this.#pins.delete(pin);
  }

  /** Bytes of compacted history that only pins keep in memory. */
  get pinnedBytes(): number {
    let bytes = 0;
    for (const { floor } of this.#pins) {
      if (floor === this.#compactRevision) continue;
      // A pin also keeps the tombstones of its own revision, which can be all keys of a lease.
      bytes = Math.max(bytes, this.#freed - this.#history.supersededUpTo(floor) + this.heap.floor);
    }
    return bytes;
  }

  releaseAll(): void {
    for (const pin of this.#pins) this.release(pin);
  }

  /** Reacquires a released pin. Returns false if the versions that it protected may have been swept. */
  reacquire(pin: Pin): boolean {
    if (this.#sweptRevision > pin.floor) return false;
    pin.held = true;
    this.#pins.add(pin);
    return true;
  }

  // Images

  /** Returns a clone of the tree, for an image that holds a pin. */
  cloneTree(): Tree {
    return this.#tree.clone();
  }

  /** Returns the changes made at exactly this revision. */
  changesOf(revision: number): KeyRecord[] {
    const changes: KeyRecord[] = [];
    this.#history.forEach(this.#history.indexOf(revision), (record) => {
      if (record.modRevision !== revision) return false;
      changes.push(record);
      return true;
    });
    return changes;
  }
}

/** Returns the version of a key at a revision, given its newest record, or null if the key did not exist then. */
function versionAt(head: KeyRecord, revision: number): KeyRecord | null {
  let record: KeyRecord | null = head;
  while (record !== null && record.modRevision > revision) record = record.older;
  return record === null || record.deleted ? null : record;
}

/** Returns the bytes that become unreadable once the store is compacted to this change's revision or later. */
function supersededBytes(change: KeyRecord): number {
  const { older } = change;
  return (older === null || older.deleted ? 0 : recordBytes(older)) + (change.deleted ? recordBytes(change) : 0);
}

function liveBytesChange(change: KeyRecord): number {
  const { older } = change;
  return (change.deleted ? 0 : recordBytes(change)) - (older === null || older.deleted ? 0 : recordBytes(older));
}
