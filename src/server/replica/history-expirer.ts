/**
 * Compacts the history of a busy store before it fills its budget, up to the oldest revision that any member's clients
 * may still request (`history-use.ts`). While a member is down, has explicit compaction settings or does not support the
 * `neededRevision` request, only the budget applies.
 */
import type { Keyspace } from "../state-machine/keyspace.ts";
import type { ReplicaCounters } from "./counters.ts";
import { HistoryUse } from "./history-use.ts";
import { lowestOfPeers } from "./lowest-of-peers.ts";
import type { ReplicaOptions } from "./options.ts";
import { Operation, type PeerRpc, type RpcHandler } from "./peer-rpc.ts";

export interface ExpirerPorts {
  readonly keyspace: () => Keyspace;
  readonly counters: ReplicaCounters;
  readonly rpc: () => PeerRpc;
  /** True if this member leads and has applied the entries of earlier leaders. */
  readonly isLeader: () => boolean;
  readonly compact: (revision: number) => void;
}

export class HistoryExpirer {
  readonly use: HistoryUse;
  readonly #options: ReplicaOptions;
  readonly #ports: ExpirerPorts;

  constructor(options: ReplicaOptions, ports: ExpirerPorts) {
    this.#options = options;
    this.#ports = ports;
    this.use = new HistoryUse(options.historyExpiry ?? null, ports.keyspace);
  }

  get handler(): [Operation, RpcHandler] {
    return [Operation.neededRevision, () => Promise.resolve(this.use.oldestNeeded())];
  }

  tick(now: number): void {
    if (!this.use.tick(now) || !this.use.isBusy || this.#target() <= this.#ports.keyspace().compactRevision) return;
    lowestOfPeers(this.#options, this.#ports.rpc(), Operation.neededRevision).then(
      (neededByPeers) => {
        const target = Math.min(this.#target(), neededByPeers);
        if (target <= Math.max(0, this.#ports.keyspace().compactRevision)) return;
        this.#ports.counters.historyExpiries++;
        this.#ports.compact(target);
      },
      // The request is repeated after the next sample.
      () => undefined,
    );
  }

  /** Returns the revision to compact to if the peers agree, or -1 if there is none. */
  #target(): number {
    const keptBytes = this.#options.historyExpiry?.keptBytes;
    if (keptBytes === undefined || !this.#ports.isLeader()) return -1;
    const firstBelowKept = this.#ports.keyspace().compactionTarget(keptBytes, keptBytes);
    const target = Math.min((firstBelowKept ?? 0) - 1, this.use.oldestNeeded());
    return target > 0 ? target : -1;
  }
}
