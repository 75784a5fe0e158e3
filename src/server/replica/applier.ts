/**
 * Applies committed entries to the keyspace in order, in short slices that do not block the event loop. Also replaces
 * the keyspace when a snapshot from the leader is installed. The applier is the only source of the keyspace's applied
 * index.
 *
 * The old keyspace's data is discarded before the snapshot is loaded, because each of the two may fill the heap. The
 * snapshot is on disk by then, so a member that fails in between starts from it.
 */

import type { Clock } from "../../environment.ts";
import { InvariantViolation, unreachable } from "../../errors.ts";
import { type Entry, EntryKind, type SnapshotMeta } from "../consensus/engine.ts";
import { decodeMembershipEntry, emptyMembership, type Membership } from "../consensus/membership.ts";
import type { GroupStorage } from "../persistence/storage.ts";
import { CommandKind, decodeCommand, kindOf } from "../state-machine/command.ts";
import { type CommandResult, type Keyspace, KeyspaceLoader } from "../state-machine/keyspace.ts";
import { type BatchId, decodeBatch, entryWeight, MIN_COMMAND_WEIGHT } from "./batch.ts";
import { ReplicaCounters } from "./counters.ts";
import type { MemoryCeiling } from "./memory-guard.ts";
import { refusalError } from "./refused-deletion.ts";

/** Time limit of one slice. The remaining entries are applied in the next event-loop iteration. */
const SLICE_MS = 8;
const LOAD_CHUNK_BYTES = 1 << 20;

export interface ApplierEvents {
  /** Returns true if a caller on this member may be waiting for the results of the batch. */
  isAwaited(batchId: BatchId): boolean;
  batchApplied(batchId: BatchId, results: readonly CommandResult[]): void;
  /** Called after each entry of any kind has been applied. */
  entryApplied(entry: Entry): void;
  membershipApplied(membership: Membership, context: Uint8Array): void;
  /** Called when a member's name or addresses have changed. */
  membersChanged(): void;
  leaseGranted(id: bigint, ttlSeconds: number): void;
  leaseRevoked(id: bigint): void;
  /** Called before a compaction, so that watchers can receive pending events before the history is dropped. */
  compacting(): void;
  compacted(): void;
  installed(meta: SnapshotMeta): void;
  failed(error: unknown): void;
  /** Called when the applier can make progress again, to schedule another `run`. */
  wake(): void;
}

/** Placeholder for the result of a command that no caller on this member is waiting for. */
const NOT_AWAITED: CommandResult = { type: "done", revision: 0 };

/** The storage from which published snapshots are read. */
export type SnapshotSource = Pick<GroupStorage, "openSnapshot">;

type WorkItem =
  { readonly type: "entry"; readonly entry: Entry } | { readonly type: "install"; readonly meta: SnapshotMeta };

/** A batch whose first `results.length` commands are applied. */
interface PartialBatch {
  readonly batchId: BatchId;
  readonly commands: readonly Uint8Array[];
  readonly results: CommandResult[];
}

export class Applier {
  #keyspace: Keyspace;
  #index: number;
  #epoch: number;
  #membership: Membership;
  #work: WorkItem[] = [];
  #next = 0;
  #queuedBytes = 0;
  #partialBatch: PartialBatch | null = null;
  #indexAtBoundary = 0;
  /** The time at which the last command finished. */
  #now = 0;
  readonly #sliceBytes: number;
  readonly #heapCeiling: number;
  /** The index of the newest snapshot whose installation was requested. */
  #requestedIndex = 0;
  /** A loaded snapshot that is newer than the requested one. It is held back until the engine has reached its index. */
  #newerSnapshot: LoadedSnapshot | null = null;
  /** The highest index received from the engine, as a committed entry or a snapshot. */
  #highestQueuedIndex: number;
  readonly #clock: Clock;
  readonly #storage: SnapshotSource;
  /** True if no compacted history is known to remain in memory. */
  #isSwept = true;
  #compactedAt = 0;
  readonly #counters: ReplicaCounters;
  readonly #events: ApplierEvents;

  /** `keyspace` must hold the state at `snapshot`, or be empty if there is no snapshot. */
  constructor(options: {
    clock: Clock;
    storage: SnapshotSource;
    keyspace: Keyspace;
    snapshot: SnapshotMeta | null;
    events: ApplierEvents;
    counters?: ReplicaCounters;
    /** See `ReplicaOptions.maxBacklogBytes`. One slice applies at most about a quarter of this amount. */
    maxBacklogBytes?: number;
    memoryGuard?: MemoryCeiling | null;
  }) {
    this.#heapCeiling = options.memoryGuard?.heapBytes ?? Number.POSITIVE_INFINITY;
    this.#sliceBytes = (options.maxBacklogBytes ?? Number.POSITIVE_INFINITY) / 4;
    this.#counters = options.counters ?? new ReplicaCounters();
    this.#clock = options.clock;
    this.#storage = options.storage;
    this.#keyspace = options.keyspace;
    this.#index = options.snapshot?.index ?? 0;
    this.#highestQueuedIndex = this.#index;
    this.#epoch = options.snapshot?.epoch ?? 0;
    this.#membership = options.snapshot?.membership ?? emptyMembership;
    this.#events = options.events;
  }

  get keyspace(): Keyspace {
    return this.#keyspace;
  }

  /**
   * The applied index. It advances only when a slice ends on an entry boundary, so the keyspace matches each new value.
   */
  get index(): number {
    return this.isWithinEntry ? this.#indexAtBoundary : this.#index;
  }

  /** Epoch of the last applied entry. */
  get epoch(): number {
    return this.#epoch;
  }

  /** True while an entry is only partly applied. No snapshot may be taken in that state. */
  get isWithinEntry(): boolean {
    return this.#partialBatch !== null;
  }

  /** The metadata that a snapshot taken at this point would have. */
  get position(): SnapshotMeta {
    return { index: this.#index, epoch: this.#epoch, membership: this.#membership };
  }

  /** True from the request to install a snapshot until it has replaced the state. */
  get isInstalling(): boolean {
    return this.#requestedIndex > this.#index;
  }

  /**
   * The size of the queued committed entries, as measured by `entryWeight`. 0 while a snapshot is being installed,
   * because no entry can be applied then.
   */
  get backlogBytes(): number {
    return this.isInstalling ? 0 : this.#queuedBytes;
  }

  committed(entries: readonly Entry[]): void {
    for (const entry of entries) {
      this.#work.push({ type: "entry", entry });
      this.#queuedBytes += entryWeight(entry);
    }
    this.#highestQueuedIndex = Math.max(this.#highestQueuedIndex, entries.at(-1)?.index ?? 0);
  }

  /**
   * Queues the installation of a snapshot that is on disk. It replaces the state once the entries queued before it are
   * applied.
   */
  install(meta: SnapshotMeta): void {
    this.#highestQueuedIndex = Math.max(this.#highestQueuedIndex, meta.index);
    this.#requestedIndex = meta.index;
    this.#work.push({ type: "install", meta });
  }

  /**
   * Applies one slice. Returns true if more work is ready.
   * @param isFrozen true while the member writes its own snapshot. That keeps the old data in memory, so an installation
   * waits for it.
   */
  run(isFrozen = false): boolean {
    const indexBefore = this.#index;
    if (this.#newerSnapshot !== null && this.#newerSnapshot.meta.index <= this.#highestQueuedIndex)
      this.#switchToSnapshot(this.#newerSnapshot);
    if (!this.#keyspace.hasData || this.#next === this.#work.length) return false;
    const startedAt = this.#clock.now();
    this.#indexAtBoundary = this.index;
    this.#keyspace.sweepAbove(this.#heapCeiling);
    const leftAfterSlice = this.#queuedBytes - this.#sliceBytes;
    let elapsed = 0;
    while (this.#next < this.#work.length) {
      const work = this.#work[this.#next];
      if (work === undefined) break;
      if (work.type === "install") {
        // Watchers and reads must first get what this slice has applied.
        if (this.#index !== indexBefore) break;
        if (isFrozen) return false;
        this.#next++;
        this.#install(work.meta);
        break;
      }
      const resumes = this.isWithinEntry;
      this.#apply(work.entry, startedAt + SLICE_MS);
      elapsed = this.#clock.now() - startedAt;
      if (this.isWithinEntry) break;
      this.#next++;
      this.#queuedBytes -= entryWeight(work.entry);
      // End the slice after finishing an entry that an earlier slice began, so that a snapshot can start even if every
      // entry spans several slices.
      if (resumes || elapsed >= SLICE_MS || this.#queuedBytes <= leftAfterSlice) break;
    }
    this.#counters.onSample?.("applyBatch", elapsed);
    if (this.#next >= this.#work.length) {
      this.#work = [];
      this.#next = 0;
    } else if (this.#next > 1024) {
      this.#work = this.#work.slice(this.#next);
      this.#next = 0;
    }
    return this.#keyspace.hasData && this.#next < this.#work.length;
  }

  /** Drops up to `records` records of compacted history. Returns true if more remain. */
  sweep(records: number): boolean {
    if (this.#isSwept) return false;
    const startedAt = this.#clock.now();
    const hasMore = this.#keyspace.sweep(records);
    // Records that a frozen keyspace retains can be dropped only after it is released.
    this.#isSwept = !hasMore && this.#keyspace.pinnedBytes === 0;
    const now = this.#clock.now();
    this.#counters.onSample?.("compactionPause", now - startedAt);
    if (this.#isSwept) this.#counters.onSample?.("compaction", now - this.#compactedAt);
    return hasMore;
  }

  #apply(entry: Entry, deadline: number): void {
    if (entry.index !== this.#index + 1)
      throw new InvariantViolation(`cannot apply entry ${entry.index} after entry ${this.#index}`);
    if (entry.epoch < this.#epoch)
      throw new InvariantViolation(
        `entry ${entry.index} has epoch ${entry.epoch}, lower than the applied epoch ${this.#epoch}`,
      );
    const batch = entry.kind === EntryKind.command ? this.#applyCommands(entry, deadline) : null;
    if (this.isWithinEntry) return;
    this.#index = entry.index;
    this.#epoch = entry.epoch;
    switch (entry.kind) {
      case EntryKind.noop:
        break;
      case EntryKind.membership: {
        const { membership, context } = decodeMembershipEntry(entry.data);
        this.#membership = membership;
        if (context.length > 0) this.#keyspace.applyMembership(context);
        this.#events.membershipApplied(membership, context);
        break;
      }
      case EntryKind.command: {
        const { batchId, results } = batch as PartialBatch;
        this.#events.batchApplied(batchId, results);
        break;
      }
      case EntryKind.hole:
        throw new InvariantViolation(`cannot apply entry ${entry.index}: it is a hole`);
      default:
        return unreachable(entry.kind, "kind of entry");
    }
    this.#events.entryApplied(entry);
  }

  /** Applies the entry's remaining commands until the batch is complete or the slice ends. */
  #applyCommands(entry: Entry, deadline: number): PartialBatch {
    const { batchId, commands } = this.#partialBatch ?? decodeBatch(entry.data);
    const results = this.#partialBatch?.results ?? [];
    // A single result can contain every key. Keeping the results of a whole batch that no caller is waiting for, as
    // during log replay, could exhaust memory on every start.
    const isAwaited = this.#events.isAwaited(batchId);
    const end = Math.min(commands.length, results.length + this.#sliceBytes / MIN_COMMAND_WEIGHT);
    this.#now = this.#clock.now();
    while (results.length < end) {
      const result = this.#applyCommand(commands[results.length] as Uint8Array, isAwaited);
      results.push(isAwaited ? result : NOT_AWAITED);
      if (this.#now >= deadline) break;
    }
    const batch = { batchId, commands, results };
    this.#partialBatch = results.length < commands.length ? batch : null;
    return batch;
  }

  #applyCommand(command: Uint8Array, isAwaited: boolean): CommandResult {
    const kind = kindOf(command);
    if (kind === CommandKind.compact || kind === CommandKind.bumpRevision) this.#events.compacting();
    const counters = this.#counters;
    const startedAt = this.#now;
    const result = this.#keyspace.apply(command, isAwaited);
    this.#now = this.#clock.now();
    counters.onApply?.(kind ?? 0, result.type !== "error", this.#now - startedAt);
    if (result.type === "leaseGrant") {
      counters.leasesGranted++;
      counters.onSample?.("leaseTtl", result.ttl);
      this.#events.leaseGranted(result.id, result.ttl);
    } else if (result.type === "compact") {
      counters.lastCompactionAt = this.#clock.wallClock();
      if (this.#isSwept) this.#compactedAt = startedAt;
      this.#isSwept = false;
      this.#events.compacted();
    } else if (kind === CommandKind.leaseRevoke && result.type === "done") {
      counters.leasesRevoked++;
      const revoke = decodeCommand(command);
      if (revoke.type === "leaseRevoke") this.#events.leaseRevoked(revoke.id);
    } else if (kind === CommandKind.memberUpdate || kind === CommandKind.memberAttributes) {
      this.#events.membersChanged();
    } else if (kind === CommandKind.compact && result.type === "error") {
      return { ...result, error: refusalError(command) ?? result.error };
    }
    return result;
  }

  #install(meta: SnapshotMeta): void {
    if (meta.index <= this.#index) return;
    this.#keyspace.discardData();
    this.#counters.installingSnapshot = true;
    loadSnapshot(this.#storage, meta.index).then(
      (loaded) => {
        // A newer snapshot may have arrived in the meantime. It must not be reported as applied before the engine knows
        // its index.
        if (loaded.meta.index > this.#highestQueuedIndex) this.#newerSnapshot = loaded;
        else this.#switchToSnapshot(loaded);
        this.#events.wake();
      },
      (error: unknown) => this.#events.failed(error),
    );
  }

  #switchToSnapshot({ meta, keyspace }: LoadedSnapshot): void {
    this.#newerSnapshot = null;
    this.#counters.installingSnapshot = false;
    keyspace.counts = this.#keyspace.counts;
    this.#keyspace = keyspace;
    this.#index = meta.index;
    this.#epoch = meta.epoch;
    this.#membership = meta.membership;
    // Discard the queued work that the snapshot covers.
    this.#work = this.#work.slice(this.#next).filter((work) => indexOf(work) > meta.index);
    this.#next = 0;
    this.#queuedBytes = this.#work.reduce(
      (sum, work) => sum + (work.type === "entry" ? entryWeight(work.entry) : 0),
      0,
    );
    this.#events.installed(meta);
  }
}

interface LoadedSnapshot {
  readonly meta: SnapshotMeta;
  readonly keyspace: Keyspace;
}

function indexOf(work: WorkItem): number {
  return work.type === "entry" ? work.entry.index : work.meta.index;
}

/** Loads the snapshot described by `meta`, which must be the newest published one, into a new keyspace. */
export async function loadKeyspace(storage: SnapshotSource, meta: SnapshotMeta): Promise<Keyspace> {
  const loaded = await loadSnapshot(storage, meta.index);
  const found = loaded.meta.index;
  if (found !== meta.index)
    throw new InvariantViolation(`the newest snapshot is at index ${found}, expected ${meta.index}`);
  return loaded.keyspace;
}

/** Loads the newest published snapshot into a new keyspace. Throws if there is none or its index is below `index`. */
async function loadSnapshot(storage: SnapshotSource, index: number): Promise<LoadedSnapshot> {
  const reader = await storage.openSnapshot();
  if (reader === null) throw new InvariantViolation(`the snapshot at index ${index} is not on disk any more`);
  try {
    const { meta, size } = reader;
    if (meta.index < index)
      throw new InvariantViolation(`the newest snapshot is at index ${meta.index}, expected at least ${index}`);
    const loader = new KeyspaceLoader();
    for (let offset = 0; offset < size;) {
      const chunk = await reader.read(offset, LOAD_CHUNK_BYTES);
      if (chunk.length <= 0)
        throw new InvariantViolation(`the snapshot at index ${meta.index} ends at ${offset} of ${size} bytes`);
      loader.push(chunk);
      offset += chunk.length;
    }
    return { meta, keyspace: loader.finish() };
  } finally {
    await reader.close();
  }
}
