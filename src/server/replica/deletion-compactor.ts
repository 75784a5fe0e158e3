/** Chooses the compactions that free the memory for a large deletion. They drop no history if the deletion cannot fit. */
import type { Environment } from "../../environment.ts";
import { AlarmType } from "../state-machine/alarms.ts";
import { tombstoneHeapBytes } from "../state-machine/heap-usage.ts";
import type { Keyspace } from "../state-machine/keyspace.ts";
import { type MemoryCeiling, revisionFreeing, WARNING_INTERVAL_MS } from "./memory-guard.ts";
import { deletionLimit } from "./memory-usage.ts";

export class DeletionCompactor {
  readonly #limitBytes: number;
  readonly #environment: Pick<Environment, "clock" | "logger">;
  /** The tombstones of the newest revision, which no compaction frees. Counting them again for each command is slow. */
  #newest = { revision: 0, bytes: 0 };
  #warnAt = 0;

  constructor(ceiling: MemoryCeiling, environment: Pick<Environment, "clock" | "logger">) {
    this.#limitBytes = deletionLimit(ceiling);
    this.#environment = environment;
  }

  /** Returns the heap that deletions could use after a compaction of all history. */
  deletableBytes(keyspace: Keyspace): number {
    const { revision } = keyspace;
    if (revision !== this.#newest.revision) {
      this.#newest = { revision, bytes: 0 };
      keyspace.forEachChange(revision, (record) => {
        if (record.deleted) this.#newest.bytes += tombstoneHeapBytes(record);
        return true;
      });
    }
    return this.#limitBytes - Math.min(keyspace.heapBytes, keyspace.liveHeapBytes + this.#newest.bytes);
  }

  /** Returns the revision to compact to next, or null if no compaction is possible. */
  nextRevision(keyspace: Keyspace, missingBytes: number): number | null {
    const { compactRevision, liveBytes, historyBytes, floorHeapBytes, alarms } = keyspace;
    if (compactRevision >= keyspace.revision || alarms.has(AlarmType.corrupt)) return null;
    // Any compaction frees the tombstones of the compacted revision.
    const excessBytes = missingBytes - floorHeapBytes;
    const revision = excessBytes > 0 ? revisionFreeing(keyspace, excessBytes) : null;
    if (revision === null && floorHeapBytes === 0) return null;
    const target = revision ?? compactRevision + 1;
    const { clock, logger } = this.#environment;
    if (clock.now() >= this.#warnAt) {
      this.#warnAt = clock.now() + WARNING_INTERVAL_MS;
      logger.warn(
        { liveBytes, historyBytes },
        `a deletion does not fit into memory together with ${historyBytes} bytes of history, so the leader starts an early ` +
          `compaction to revision ${target}: to keep more history, raise the memory or heap limit of every member`,
      );
    }
    return target;
  }
}
