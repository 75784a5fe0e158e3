/**
 * Decides whether a defragmentation needs a snapshot, and holds its callers until that snapshot is durable.
 *
 * A start loads the newest snapshot and replays the log, so it builds all the history that was compacted after that
 * snapshot before it drops it again. A snapshot includes the history, so a new one helps only after a compaction.
 */
import type { Logger } from "../../environment.ts";
import { etcdErrors } from "../../shared/wire/etcd-errors.ts";
import type { Replica } from "./interface.ts";

/** Well below etcdctl's default timeout of 5 s, because the call must also succeed without a quorum. */
const CATCH_UP_MS = 2_000;

interface Waiter {
  readonly compactRevision: number;
  readonly resolve: () => void;
  readonly reject: (error: unknown) => void;
}

export class Defragmenter {
  readonly #logger: Logger;
  /** The compacted revision of the newest durable snapshot. */
  #savedRevision: number;
  readonly #waiters = new Set<Waiter>();
  #stopped = false;

  constructor(savedRevision: number, logger: Logger) {
    this.#savedRevision = savedRevision;
    this.#logger = logger;
  }

  get needsSnapshot(): boolean {
    return this.#waiters.size > 0;
  }

  async run(replica: Replica): Promise<void> {
    // A follower may not have applied the compaction that the caller has just made through another member.
    const isCurrent =
      replica.status().engine.leader !== 0n &&
      (await new Promise<boolean>((resolve) => {
        replica.linearize((error) => resolve(error === null), { timeoutMs: CATCH_UP_MS });
      }));
    if (this.#stopped) throw etcdErrors.serverStopped();
    const { compactRevision, revision } = replica.keyspace;
    if (!isCurrent) {
      this.#logger.warn(
        { revision },
        `defragmenting at revision ${revision}, which may be behind the cluster; repeat it when this member has caught up`,
      );
    }
    if (compactRevision <= this.#savedRevision) return;
    await new Promise<void>((resolve, reject) => {
      this.#waiters.add({ compactRevision, resolve, reject });
    });
  }

  /** Called when a snapshot with this compacted revision is durable, whether it was taken or received. */
  saved(compactRevision: number): void {
    this.#savedRevision = Math.max(this.#savedRevision, compactRevision);
    for (const waiter of this.#waiters) {
      if (waiter.compactRevision > compactRevision) continue;
      this.#waiters.delete(waiter);
      waiter.resolve();
    }
  }

  fail(error: unknown): void {
    for (const { reject } of this.#waiters) reject(error);
    this.#waiters.clear();
  }

  stop(): void {
    this.#stopped = true;
    this.fail(etcdErrors.serverStopped());
  }
}
