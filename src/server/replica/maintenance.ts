/** The periodic work that limits a replica's memory: compacting history, and dropping log entries that every member has. */

import type { Input } from "../consensus/engine.ts";
import { AlarmType } from "../state-machine/alarms.ts";
import { clusterCommand } from "../state-machine/command.ts";
import { Compactor } from "./compactor.ts";
import { DeletionCompactor } from "./deletion-compactor.ts";
import type { Replica } from "./interface.ts";
import { LogTrimmer, retainedIndexHandler } from "./log-trimmer.ts";
import { MemoryAdmission } from "./memory-admission.ts";
import { MemoryGuard } from "./memory-guard.ts";
import { MemoryWarnings } from "./memory-usage.ts";
import type { ReplicaOptions } from "./options.ts";
import { Operation, type PeerRpc, type RpcHandler } from "./peer-rpc.ts";
import { SampleFetcher, samplesHandler } from "./sample-fetcher.ts";

export interface MaintenancePorts {
  readonly rpc: () => PeerRpc;
  readonly step: (input: Input) => void;
  /** The epoch that this member leads, once it has applied the entries of earlier leaders. Otherwise 0. */
  readonly leaderEpoch: () => number;
}

export class Maintenance {
  readonly trimmer: LogTrimmer;
  readonly admission: MemoryAdmission | null;
  /** The handlers of the requests that other members' maintenance sends. */
  readonly handlers: readonly [Operation, RpcHandler][];
  readonly #replica: Replica;
  readonly #isLeader: () => boolean;
  readonly #compactor: Compactor;
  readonly #memoryGuard: MemoryGuard | null;
  readonly #memoryWarnings: MemoryWarnings | null;
  readonly #sampleFetcher: SampleFetcher | null;

  constructor(replica: Replica, options: ReplicaOptions, { rpc, step, leaderEpoch }: MaintenancePorts) {
    this.#replica = replica;
    this.#isLeader = () => leaderEpoch() !== 0;
    const { memoryGuard = null, engine, environment, memberId, callTimeoutMs } = options;
    // The clients' commands that are already waiting could exhaust a limited memory.
    const propose = (command: Uint8Array, done: () => void = () => {}): void =>
      replica.propose(command, done, { onlyInEpoch: leaderEpoch(), isUrgent: memoryGuard !== null });
    const raiseAlarm = (done: () => void): void =>
      propose(clusterCommand({ type: "alarm", action: "activate", memberId, alarm: AlarmType.noSpace }), done);
    const memory = memoryGuard?.limitsData === true ? memoryGuard : null;
    this.#compactor = new Compactor({ ...options.compactor, memory }, propose, environment.logger);
    this.#memoryWarnings = memory && new MemoryWarnings(memory, environment.logger);
    const compactor =
      memoryGuard && (memoryGuard.mayCompactForDeletions ?? memoryGuard.mayCompact)
        ? new DeletionCompactor(memoryGuard, environment)
        : null;
    this.admission =
      memoryGuard &&
      new MemoryAdmission(memoryGuard, { keyspace: () => replica.keyspace, leaderEpoch, raiseAlarm, compactor });
    this.trimmer = new LogTrimmer(options, rpc, step);
    const { samples } = this.#compactor;
    this.#sampleFetcher = samples === null ? null : new SampleFetcher(samples, options, rpc);
    const compactEarly = (revision: unknown): void => {
      if (!this.#isLeader() || memoryGuard?.mayCompact !== true) return;
      if (typeof revision === "number" && Number.isInteger(revision) && revision <= replica.keyspace.revision)
        this.#compactor.compactTo(revision, replica.keyspace);
    };
    const requestCompaction = (revision: number): void => {
      const { leader } = engine.status;
      if (leader === memberId) return compactEarly(revision);
      if (leader === 0n) return;
      // The guard repeats its request and its warning until history shrinks.
      rpc()
        .call(leader, Operation.compactEarly, revision, callTimeoutMs)
        .catch(() => {});
    };
    this.#memoryGuard = memoryGuard ? new MemoryGuard(memoryGuard, requestCompaction, environment.logger) : null;
    this.handlers = [
      retainedIndexHandler(engine),
      samplesHandler(samples, environment.clock),
      [Operation.compactEarly, (revision) => Promise.resolve(compactEarly(revision))],
    ];
  }

  tick(now: number): void {
    this.trimmer.tick(now);
    this.#compactor.samples?.record(now, this.#replica.keyspace.revision);
    this.#sampleFetcher?.tick(now);
    if (this.#isLeader()) this.#compactor.tick(now, this.#replica.keyspace);
    this.#memoryGuard?.tick(now, this.#replica.keyspace);
    this.#memoryWarnings?.tick(this.#replica.keyspace);
  }

  /** Called when this member is not the leader. */
  demote(): void {
    this.#compactor.demote();
  }
}
