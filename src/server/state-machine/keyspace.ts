/**
 * The keyspace is the replicated state machine. It applies commands in log order, and serves reads, the change history
 * and point-in-time images for snapshots. The same commands produce the same state, results and hash on every member
 * and in every run.
 *
 * It implements etcd's data model exactly (revisions, versions, ranges, transactions, leases, compaction), plus members
 * and alarms.
 *
 * Guarantees: `apply` throws only for a command that this version cannot decode or for a broken invariant. Commands are
 * atomic. The cost of `freeze` does not depend on the number of keys. Sweeping never affects a result.
 *
 * It must not depend on time (the leader decides when leases expire), randomness (proposers choose IDs), disks,
 * networks or consensus engines.
 *
 *     keyspace.ts ─┬─ txn.ts ── range.ts ── mvcc.ts ─┬─ tree.ts      newest record of each key
 *      (this file) ├─ leases.ts                      └─ history.ts   changes in revision order
 *                  ├─ members.ts  alarms.ts
 *                  ├─ auth/auth.ts                    users, roles and permissions
 *                  ├─ command.ts                      command encoding
 *                  └─ snapshot-writer.ts  loader.ts   snapshots and hashing
 */
import { QuorateError } from "../../errors.ts";
import { etcdErrors } from "../../shared/wire/etcd-errors.ts";
import type {
  DeleteRangeResult,
  KeyValue,
  LeaseId,
  PutResult,
  RangeRequest,
  RangeResult,
  TxnRequest,
  TxnResult,
} from "../../shared/wire/kv.ts";
import { type AlarmRegistry, Alarms, AlarmType } from "./alarms.ts";
import { Auth, type AuthRegistry } from "./auth/auth.ts";
import { authorize } from "./auth/authorize.ts";
import { type Command, decodeCommand, principalOf } from "./command.ts";
import { type DeletionSize, deletionSize } from "./deletion-size.ts";
import { DiscardedLeases, DiscardedMvcc, discardedError } from "./discarded.ts";
import { LEASED_KEY_BYTES } from "./heap-size.ts";
import { LEASE_BYTES, type LeaseRegistry, Leases } from "./leases.ts";
import { type LoadedState, SnapshotReader } from "./loader.ts";
import { decodeMemberContext, type MemberRegistry, Members } from "./members.ts";
import { Mvcc } from "./mvcc.ts";
import { OperationCounts } from "./operation-counts.ts";
import { rangePages } from "./pages.ts";
import { executeRange } from "./range.ts";
import type { HistorySource, KeyRecord } from "./record.ts";
import { FrozenKeyspace, type KeyspaceImage } from "./snapshot-writer.ts";
import { applyDeleteRange, applyPut, applyTxn, executeReadOnly, hasPuts, type State } from "./txn.ts";

export type { KeyspaceHash, KeyspaceImage } from "./snapshot-writer.ts";
export { isReadOnly } from "./txn.ts";

/** The result of applying a command. `revision` is the store's revision after the command. */
export type CommandResult =
  | { readonly type: "put"; readonly revision: number; readonly result: PutResult }
  | { readonly type: "deleteRange"; readonly revision: number; readonly result: DeleteRangeResult }
  | { readonly type: "txn"; readonly revision: number; readonly result: TxnResult }
  | { readonly type: "compact"; readonly revision: number }
  /** `ttl` is the granted TTL in seconds. */
  | { readonly type: "leaseGrant"; readonly revision: number; readonly id: LeaseId; readonly ttl: number }
  /** Any other successful command. */
  | { readonly type: "done"; readonly revision: number }
  /**
   * The command failed. If the keyspace rejected it, it changed no data. The replica also reports timeouts this way,
   * and a command that timed out may still be applied.
   */
  | { readonly type: "error"; readonly revision: number; readonly error: QuorateError };

export interface KeyspaceOptions {
  /**
   * Maximum bytes of compacted history that a frozen image may keep in memory before it is invalidated. This setting is
   * local and may differ between members. Default 1 GiB.
   */
  readonly maxPinnedBytes?: number;
}

const DEFAULT_MAX_PINNED_BYTES = 1 << 30;

export class Keyspace implements HistorySource {
  #mvcc: Mvcc;
  #leases: Leases;
  readonly #alarms: Alarms;
  readonly #members: Members;
  readonly #auth: Auth;
  #state: State;
  #hasData = true;

  /** @param loaded state read from a snapshot; if omitted, the keyspace starts empty at revision 1 */
  constructor(options: KeyspaceOptions = {}, loaded?: LoadedState) {
    this.#mvcc = new Mvcc(options.maxPinnedBytes ?? DEFAULT_MAX_PINNED_BYTES, loaded?.mvcc);
    this.#leases = loaded?.leases ?? new Leases();
    this.#alarms = loaded?.alarms ?? new Alarms();
    this.#members = loaded?.members ?? new Members();
    this.#auth = loaded?.auth ?? new Auth();
    this.#state = { mvcc: this.#mvcc, leases: this.#leases, counts: new OperationCounts() };
  }

  /** Operation counters for metrics. They are carried over when an installed snapshot replaces this keyspace. */
  get counts(): OperationCounts {
    return this.#state.counts;
  }

  set counts(counts: OperationCounts) {
    this.#state.counts = counts;
  }

  /** False after `discardData`. */
  get hasData(): boolean {
    return this.#hasData;
  }

  /** The newest revision; 1 in an empty store. */
  get revision(): number {
    return this.#mvcc.revision;
  }

  /** The oldest readable revision, or -1 if the store has never been compacted. */
  get compactRevision(): number {
    return this.#mvcc.compactRevision;
  }

  /** The number of live (not deleted) keys. */
  get keyCount(): number {
    return this.#mvcc.keyCount;
  }

  /**
   * Bytes used by leases and by the newest versions of live keys, including overhead. The quota applies to this size.
   */
  get liveBytes(): number {
    return this.#mvcc.liveBytes + this.#leases.size * LEASE_BYTES;
  }

  /** Bytes of old versions and tombstones that have not been compacted. 0 after a compaction to the newest revision. */
  get historyBytes(): number {
    return this.#mvcc.historyBytes;
  }

  /** Estimated heap space of live data and history. It depends on the sweep's progress, so it differs between members. */
  get heapBytes(): number {
    return this.#mvcc.heapBytes + this.#leaseHeapBytes;
  }

  /** The part of `heapBytes` that no compaction frees. It includes a reserve for the end of every lease. */
  get liveHeapBytes(): number {
    return this.#mvcc.heap.live + this.#leaseHeapBytes;
  }

  /** The part of `heapBytes` that the deletions at the compacted revision take. Any further compaction frees it. */
  get floorHeapBytes(): number {
    return this.#mvcc.heap.floor;
  }

  get #leaseHeapBytes(): number {
    return this.#leases.size * LEASE_BYTES + this.#leases.keyCount * LEASED_KEY_BYTES;
  }

  get leasedKeyCount(): number {
    return this.#leases.keyCount;
  }

  get leases(): LeaseRegistry {
    return this.#leases;
  }

  get alarms(): AlarmRegistry {
    return this.#alarms;
  }

  get members(): MemberRegistry {
    return this.#members;
  }

  get auth(): AuthRegistry {
    return this.#auth;
  }

  // Commands

  /**
   * Applies a command from the log. An invalid or forbidden command returns a result of type "error".
   * @param respond false if no client is waiting on this member; a transaction's `responses` are then left empty
   * @throws QuorateError MALFORMED_COMMAND if this version cannot decode the command. The member must then stop, or it
   * would diverge from members that can apply it.
   */
  apply(command: Uint8Array, respond = true): CommandResult {
    try {
      const decoded = decodeCommand(command);
      // Raise the required format first, because the entry stays in the log even if the command is rejected below.
      if (decoded.type === "bumpRevision") this.#members.requiredFormat = 2;
      if (this.#auth.isEnabled) authorize(this.#auth, this.#leases, principalOf(command), decoded);
      return this.#execute(decoded, respond);
    } catch (error) {
      // A broken invariant, or a command that newer members may be able to apply, must stop this member.
      if (!(error instanceof QuorateError) || error.code === "MALFORMED_COMMAND") throw error;
      return { type: "error", revision: this.#mvcc.revision, error };
    }
  }

  #execute(command: Command, respond: boolean): CommandResult {
    const mvcc = this.#mvcc;
    switch (command.type) {
      case "put": {
        this.#requireSpace();
        const result = applyPut(this.#state, command.request);
        return { type: "put", revision: mvcc.end(), result };
      }
      case "deleteRange": {
        this.#requireNotCorrupt();
        const result = applyDeleteRange(this.#state, command.request);
        return { type: "deleteRange", revision: mvcc.end(), result };
      }
      case "txn": {
        if (hasPuts(command.request)) this.#requireSpace();
        else this.#requireNotCorrupt();
        const result = applyTxn(this.#state, command.request, respond);
        return { type: "txn", revision: mvcc.end(), result };
      }
      case "compact":
        this.#requireNotCorrupt();
        mvcc.compact(command.revision);
        return { type: "compact", revision: mvcc.revision };
      case "bumpRevision":
        this.#requireNotCorrupt();
        mvcc.bump(command.revision);
        return { type: "compact", revision: mvcc.revision };
      case "leaseGrant": {
        this.#requireSpace();
        const { id, ttl } = this.#leases.grant(command.id, command.ttl);
        return { type: "leaseGrant", revision: mvcc.revision, id, ttl };
      }
      case "leaseRevoke":
        this.#requireNotCorrupt();
        return { type: "done", revision: this.#revoke(command.id) };
      case "leaseCheckpoint":
        for (const { id, remainingTtl } of command.checkpoints) this.#leases.checkpoint(id, remainingTtl);
        break;
      case "alarm":
        if (command.action === "activate") this.#alarms.activate(command.memberId, command.alarm);
        else this.#alarms.deactivate(command.memberId, command.alarm);
        break;
      case "memberAttributes":
        if (this.#members.get(command.id) === null) throw etcdErrors.memberNotFound();
        if (command.bootstrap !== undefined) this.#members.proposeBootstrapId(command.bootstrap);
        this.#members.setAttributes(command.id, command.name, command.clientUrls);
        break;
      case "memberUpdate":
        if (!this.#members.setPeerUrls(command.id, command.peerUrls)) throw etcdErrors.memberNotFound();
        break;
      case "auth":
        this.#auth.apply(command.change);
        break;
    }
    return { type: "done", revision: mvcc.revision };
  }

  /** Revokes a lease and deletes its keys in key order, in one revision. Returns the store's revision. */
  #revoke(id: LeaseId): number {
    if (this.#leases.get(id) === null) throw etcdErrors.leaseNotFound();
    for (const key of this.#leases.keys(id)) {
      this.counts.deletes++;
      const record = this.#mvcc.get(key);
      if (record !== null) this.#mvcc.delete(record);
    }
    this.#leases.revoke(id);
    return this.#mvcc.end();
  }

  /** Rejects a command that adds data while a NOSPACE or CORRUPT alarm is active. */
  #requireSpace(): void {
    this.#requireNotCorrupt();
    if (this.#alarms.has(AlarmType.noSpace)) throw etcdErrors.noSpace();
  }

  /** Rejects writes while a CORRUPT alarm is active. Each member's data can still be read and backed up. */
  #requireNotCorrupt(): void {
    if (this.#alarms.has(AlarmType.corrupt)) throw etcdErrors.corrupt();
  }

  /**
   * Applies a committed membership entry to the member list.
   * @throws QuorateError if this version cannot decode the entry
   */
  applyMembership(context: Uint8Array): void {
    this.#members.apply(decodeMemberContext(context));
  }

  // Reads

  /** @throws QuorateError if the revision is compacted or in the future */
  range(request: RangeRequest): RangeResult {
    this.#requireData();
    this.counts.ranges++;
    return executeRange(this.#mvcc, request);
  }

  /**
   * Executes a transaction that satisfies `isReadOnly`.
   * @throws QuorateError if a range is invalid or the response would be too large
   */
  readTxn(request: TxnRequest): TxnResult {
    this.#requireData();
    return executeReadOnly(this.#state, request);
  }

  /**
   * Reads a range in pages, all at the requested revision (by default, the current one). A page holds at most
   * `maxBytes` of key-value pairs, unless a single pair is larger. Commands may be applied between pages.
   * @throws QuorateError like `range`, or if the request cannot be streamed; `next` also throws if the revision has
   * been compacted in the meantime
   */
  pages(request: RangeRequest, maxBytes: number): Generator<RangeResult, void, undefined> {
    this.#requireData();
    this.counts.ranges++;
    return rangePages(this.#mvcc, request, maxBytes);
  }

  forEachChange(from: number, visit: (record: KeyRecord) => boolean): void {
    this.#requireData();
    this.#mvcc.forEachChange(from, visit);
  }

  previous(record: KeyRecord): KeyValue | null {
    return this.#mvcc.previous(record);
  }

  #requireData(): void {
    if (!this.#hasData) throw discardedError();
  }

  // Housekeeping

  /**
   * Frees the keys, history and leases for good, even if references to this keyspace remain. Reading them then throws
   * UNAVAILABLE. Revisions, members, alarms and users stay readable. Images and page generators that already exist
   * continue to work, and keep the records in memory until they end.
   */
  discardData(): void {
    this.#hasData = false;
    this.#mvcc = new DiscardedMvcc(this.#mvcc, this.#leases);
    this.#leases = new DiscardedLeases();
    this.#state = { mvcc: this.#mvcc, leases: this.#leases, counts: this.counts };
  }

  deletionSize(command: Command): DeletionSize {
    return deletionSize(this.#mvcc, command);
  }

  /** Makes writes free compacted history at once while the keyspace takes more heap than `bytes`. */
  sweepAbove(bytes: number): void {
    this.#mvcc.sweepAboveBytes = bytes - this.#leaseHeapBytes;
  }

  /** Frees the memory of up to `maxRecords` compacted records. Returns true if more can be freed now. */
  sweep(maxRecords: number): boolean {
    return this.#mvcc.sweep(maxRecords);
  }

  /** Bytes that have become history since the keyspace was created or loaded, including compacted ones. */
  get supersededBytes(): number {
    return this.#mvcc.supersededBytes;
  }

  /**
   * Returns the smallest compaction revision that shrinks the history to `keptBytes` (by default, half of its budget), or
   * null if the history is within the budget.
   */
  compactionTarget(budgetBytes: number, keptBytes?: number): number | null {
    return this.#mvcc.compactionTarget(budgetBytes, keptBytes);
  }

  /** Bytes of compacted history that frozen images keep in memory. */
  get pinnedBytes(): number {
    return this.#mvcc.pinnedBytes;
  }

  /** Invalidates all frozen images. A read of such an image that is in progress fails with IMAGE_OVERTAKEN. */
  releaseImages(): void {
    this.#mvcc.releaseAll();
  }

  /**
   * Returns a point-in-time image of the whole state, which can be read incrementally. The image pins history, so the
   * caller must read it to the end or `release` it.
   */
  freeze(): KeyspaceImage {
    this.#requireData();
    return new FrozenKeyspace({
      mvcc: this.#mvcc,
      leases: this.#leases.list(),
      members: this.#members.list(),
      removedMembers: this.#members.removed(),
      bootstrapId: this.#members.bootstrapId,
      requiredFormat: this.#members.requiredFormat,
      alarms: this.#alarms.list(),
      auth: { revision: this.#auth.revision, changes: this.#auth.changes() },
    });
  }
}

/** Builds a keyspace from snapshot bytes, which may be split into chunks at any offsets. */
export class KeyspaceLoader {
  readonly #reader = new SnapshotReader();
  readonly #options: KeyspaceOptions;

  constructor(options: KeyspaceOptions = {}) {
    this.#options = options;
  }

  /** @throws QuorateError if the bytes are not a snapshot that this version can read */
  push(chunk: Uint8Array): void {
    this.#reader.push(chunk);
  }

  /** @throws QuorateError if the snapshot is incomplete */
  finish(): Keyspace {
    return new Keyspace(this.#options, this.#reader.finish());
  }
}
