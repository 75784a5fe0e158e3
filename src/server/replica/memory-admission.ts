/**
 * Keeps the leader from logging what its memory cannot hold, because every member would abort on such an entry at every
 * start. It limits the writes in flight to the free memory, raises the NOSPACE alarm when memory is full, and refuses
 * deletions whose tombstones would not fit even after a compaction. Only the leader decides, so a smaller follower
 * blocks nothing.
 */
import { AlarmType } from "../state-machine/alarms.ts";
import { CommandKind, decodeCommand, kindOf } from "../state-machine/command.ts";
import { DELETION_BYTES } from "../state-machine/heap-size.ts";
import type { Keyspace } from "../state-machine/keyspace.ts";
import { decodeBatch, encodeBatch } from "./batch.ts";
import type { DeletionCompactor } from "./deletion-compactor.ts";
import type { MemoryGuardOptions } from "./memory-guard.ts";
import { deletionLimit, freeBytes } from "./memory-usage.ts";
import { ALWAYS_DELETABLE_KEYS, refusalCommand } from "./refused-deletion.ts";

/** The heap that one byte of a batch is assumed to need. Very small keys come close to it. */
const HEAP_PER_BATCH_BYTE = 8;
/** Batches in flight may always need this much heap, so that small writes to a nearly full store are not delayed. */
const MIN_IN_FLIGHT_BYTES = 1024 * 1024;
const SWEPT_WHILE_WAITING = 2_000;

export interface AdmissionPorts {
  readonly keyspace: () => Keyspace;
  /** The epoch that this member leads, once it has applied the entries of earlier leaders. Otherwise 0. */
  readonly leaderEpoch: () => number;
  readonly raiseAlarm: (done: () => void) => void;
  /** Null if history is never compacted for a deletion. */
  readonly compactor: DeletionCompactor | null;
}

/** What the leader does with its next batch. */
export type Admission =
  /** Log `batch`, in which the deletions that do not fit are replaced. */
  | { readonly type: "admit"; readonly batch: Uint8Array }
  /** Log nothing, and offer the batch again later. */
  | { readonly type: "wait" }
  /** Log a compaction instead, and offer the batch again later. */
  | { readonly type: "compact"; readonly revision: number };

const WAIT: Admission = { type: "wait" };

/** What the deletions of a batch need, up to the one that is being checked. */
interface Demand {
  bytes: number;
  rangeKeys: number;
  /** The most that a deletion lacks which would fit after a compaction. */
  missingBytes: number;
}

interface InFlight {
  readonly id: number;
  readonly bytes: number;
  readonly rangeKeys: number;
}

export class MemoryAdmission {
  readonly #options: MemoryGuardOptions;
  readonly #ports: AdmissionPorts;
  #epoch = 0;
  /** The batches that are proposed but not applied, in log order, and the sums of their fields. */
  #inFlight: InFlight[] = [];
  #bytes = 0;
  #rangeKeys = 0;
  #isRaisingAlarm = false;
  /** True if the last batch that was offered has to wait. */
  #isWaiting = false;

  constructor(options: MemoryGuardOptions, ports: AdmissionPorts) {
    this.#options = options;
    this.#ports = ports;
  }

  /** Returns the bytes that the leader may propose now, and raises the alarm if it is due. */
  allowance(): number {
    const epoch = this.#ports.leaderEpoch();
    // The entries of earlier leaders may take any amount of memory.
    if (epoch === 0) return 0;
    if (epoch !== this.#epoch) {
      this.#epoch = epoch;
      this.#inFlight = [];
      this.#bytes = 0;
      this.#rangeKeys = 0;
      this.#isWaiting = false;
    }
    const keyspace = this.#ports.keyspace();
    const free = freeBytes(this.#options, keyspace);
    if (free <= 0 && this.#options.limitsData === true) this.#raiseAlarm(keyspace);
    const usable = Math.min(free, deletionLimit(this.#options) - keyspace.heapBytes);
    return (Math.max(usable, MIN_IN_FLIGHT_BYTES) - this.#bytes) / HEAP_PER_BATCH_BYTE;
  }

  /**
   * Decides on the next batch. Unless that has to wait, it or the compaction is recorded as proposal `id`.
   * @param mayWait if false, a deletion that does not fit now is refused
   */
  admit(id: number, batch: Uint8Array, mayWait: boolean): Admission {
    const keyspace = this.#ports.keyspace();
    const compactor = mayWait ? this.#ports.compactor : null;
    if (compactor !== null && this.#isWaiting && !this.#isSettled(keyspace)) return WAIT;
    const demand = { bytes: 0, rangeKeys: 0, missingBytes: 0 };
    const unreservedKeys = keyspace.keyCount - keyspace.leasedKeyCount;
    const allFit = unreservedKeys * DELETION_BYTES <= this.#deletableBytes(keyspace);
    const checked = allFit ? batch : this.#checkDeletions(batch, demand, compactor);
    this.#isWaiting = demand.missingBytes > 0;
    if (!this.#isWaiting) {
      this.#record({ id, bytes: demand.bytes + checked.length * HEAP_PER_BATCH_BYTE, rangeKeys: demand.rangeKeys });
      return { type: "admit", batch: checked };
    }
    if (!this.#isSettled(keyspace)) return WAIT;
    const revision = compactor?.nextRevision(keyspace, demand.missingBytes) ?? null;
    // A snapshot that is being written frees the compacted history when it ends.
    if (revision === null) return keyspace.pinnedBytes > 0 ? WAIT : this.admit(id, batch, false);
    this.#record({ id, bytes: 0, rangeKeys: 0 });
    return { type: "compact", revision };
  }

  /** Called when the engine refuses proposal `id`. */
  refused(id: number): void {
    const at = this.#inFlight.findIndex((batch) => batch.id === id);
    if (at >= 0) this.#forget(this.#inFlight.splice(at, 1)[0]);
  }

  /** Called when any batch has been applied. */
  applied(): void {
    this.#forget(this.#inFlight.shift());
  }

  #record(batch: InFlight): void {
    this.#inFlight.push(batch);
    this.#bytes += batch.bytes;
    this.#rangeKeys += batch.rangeKeys;
  }

  #forget(batch: InFlight | undefined): void {
    if (batch === undefined) return;
    this.#bytes -= batch.bytes;
    this.#rangeKeys -= batch.rangeKeys;
  }

  /** True if the heap estimate is final, because all batches are applied and compacted history is swept. */
  #isSettled(keyspace: Keyspace): boolean {
    return this.#inFlight.length === 0 && !keyspace.sweep(SWEPT_WHILE_WAITING);
  }

  #deletableBytes(keyspace: Keyspace): number {
    return deletionLimit(this.#options) - keyspace.heapBytes - this.#bytes;
  }

  #checkDeletions(batch: Uint8Array, demand: Demand, compactor: DeletionCompactor | null): Uint8Array {
    const { batchId, commands } = decodeBatch(batch);
    const checked = commands.map((command) => this.#checkDeletion(command, demand, compactor));
    return checked.every((command, at) => command === commands[at]) ? batch : encodeBatch(batchId, checked);
  }

  #checkDeletion(command: Uint8Array, demand: Demand, compactor: DeletionCompactor | null): Uint8Array {
    const kind = kindOf(command);
    if (kind !== CommandKind.deleteRange && kind !== CommandKind.txn) return command;
    const keyspace = this.#ports.keyspace();
    const { keys, named } = keyspace.deletionSize(decodeCommand(command));
    const { mayCompact, minHistoryBytes, limitsData } = this.#options;
    // With an explicit quota, puts add to the history unchecked, and refusing small deletions would stop locks and tasks.
    const allowsSmall = limitsData !== true || mayCompact || keyspace.historyBytes <= minHistoryBytes;
    // Named keys are bounded by the size of the batches in flight.
    const guaranteed = allowsSmall
      ? named + Math.max(0, ALWAYS_DELETABLE_KEYS - this.#rangeKeys - demand.rangeKeys)
      : 0;
    const fittingIn = (bytes: number): number =>
      Math.max(guaranteed, Math.floor((bytes - demand.bytes) / DELETION_BYTES));
    const deletable = this.#deletableBytes(keyspace);
    if (keys > fittingIn(deletable)) {
      const fitting = fittingIn(compactor?.deletableBytes(keyspace) ?? deletable);
      if (keys > fitting) return refusalCommand(fitting);
      demand.missingBytes = demand.bytes + keys * DELETION_BYTES - deletable;
    }
    demand.rangeKeys += keys - named;
    demand.bytes += keys * DELETION_BYTES;
    return command;
  }

  #raiseAlarm({ alarms }: Keyspace): void {
    if (this.#isRaisingAlarm || alarms.has(AlarmType.noSpace)) return;
    this.#isRaisingAlarm = true;
    this.#ports.raiseAlarm(() => {
      this.#isRaisingAlarm = false;
    });
  }
}
