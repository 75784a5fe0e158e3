/**
 * Keeps the leader from logging what its memory cannot hold, because every member would abort on such an entry at every
 * start. It limits the writes in flight to the free memory, raises the NOSPACE alarm when memory is full, and refuses
 * deletions whose tombstones would not fit. Only the leader decides, so a smaller follower blocks nothing.
 */
import { AlarmType } from "../state-machine/alarms.ts";
import { CommandKind, decodeCommand, kindOf } from "../state-machine/command.ts";
import { DELETION_BYTES } from "../state-machine/heap-size.ts";
import type { Keyspace } from "../state-machine/keyspace.ts";
import { decodeBatch, encodeBatch } from "./batch.ts";
import type { MemoryGuardOptions } from "./memory-guard.ts";
import { deletionLimit, freeBytes } from "./memory-usage.ts";
import { ALWAYS_DELETABLE_KEYS, refusalCommand } from "./refused-deletion.ts";

/** The heap that one byte of a batch is assumed to need. Very small keys come close to it. */
const HEAP_PER_BATCH_BYTE = 8;
/** Batches in flight may always need this much heap, so that small writes to a nearly full store are not delayed. */
const MIN_IN_FLIGHT_BYTES = 1024 * 1024;

export interface AdmissionPorts {
  readonly keyspace: () => Keyspace;
  /** The epoch that this member leads, once it has applied the entries of earlier leaders. Otherwise 0. */
  readonly leaderEpoch: () => number;
  readonly raiseAlarm: (done: () => void) => void;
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
    }
    const keyspace = this.#ports.keyspace();
    const free = freeBytes(this.#options, keyspace);
    if (free <= 0 && this.#options.limitsData === true) this.#raiseAlarm(keyspace);
    const usable = Math.min(free, deletionLimit(this.#options) - keyspace.heapBytes);
    return (Math.max(usable, MIN_IN_FLIGHT_BYTES) - this.#bytes) / HEAP_PER_BATCH_BYTE;
  }

  /** Records proposal `id`. Returns the batch to log, in which the deletions that do not fit are replaced. */
  admit(id: number, batch: Uint8Array): Uint8Array {
    const keyspace = this.#ports.keyspace();
    const bytesBefore = this.#bytes;
    const keysBefore = this.#rangeKeys;
    const unreservedKeys = keyspace.keyCount - keyspace.leasedKeyCount;
    const admitted = unreservedKeys <= this.#fittingKeys(keyspace) ? batch : this.#checkDeletions(batch, keyspace);
    this.#bytes += admitted.length * HEAP_PER_BATCH_BYTE;
    this.#inFlight.push({ id, bytes: this.#bytes - bytesBefore, rangeKeys: this.#rangeKeys - keysBefore });
    return admitted;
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

  #forget(batch: InFlight | undefined): void {
    if (batch === undefined) return;
    this.#bytes -= batch.bytes;
    this.#rangeKeys -= batch.rangeKeys;
  }

  #fittingKeys(keyspace: Keyspace): number {
    return Math.floor((deletionLimit(this.#options) - keyspace.heapBytes - this.#bytes) / DELETION_BYTES);
  }

  #checkDeletions(batch: Uint8Array, keyspace: Keyspace): Uint8Array {
    const { batchId, commands } = decodeBatch(batch);
    const checked = commands.map((command) => this.#checkDeletion(command, keyspace));
    return checked.every((command, at) => command === commands[at]) ? batch : encodeBatch(batchId, checked);
  }

  #checkDeletion(command: Uint8Array, keyspace: Keyspace): Uint8Array {
    const kind = kindOf(command);
    if (kind !== CommandKind.deleteRange && kind !== CommandKind.txn) return command;
    const { keys, named } = keyspace.deletionSize(decodeCommand(command));
    const { mayCompact, minHistoryBytes, limitsData } = this.#options;
    // With an explicit quota, puts add to the history unchecked, and refusing small deletions would stop locks and tasks.
    const allowsSmall = limitsData !== true || mayCompact || keyspace.historyBytes <= minHistoryBytes;
    // Named keys are bounded by the size of the batches in flight.
    const guaranteed = allowsSmall ? named + Math.max(0, ALWAYS_DELETABLE_KEYS - this.#rangeKeys) : 0;
    const fitting = Math.max(guaranteed, this.#fittingKeys(keyspace));
    if (keys > fitting) return refusalCommand(fitting);
    this.#rangeKeys += keys - named;
    this.#bytes += keys * DELETION_BYTES;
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
