/** The periodic work that limits a replica's memory: compacting history, and dropping log entries that every member has. */

import type { Input } from "../consensus/engine.ts";
import { Compactor } from "./compactor.ts";
import type { Replica } from "./interface.ts";
import { LogTrimmer, retainedIndexHandler } from "./log-trimmer.ts";
import type { ReplicaOptions } from "./options.ts";
import type { Operation, PeerRpc, RpcHandler } from "./peer-rpc.ts";
import { SampleFetcher, samplesHandler } from "./sample-fetcher.ts";

export interface MaintenancePorts {
  readonly rpc: () => PeerRpc;
  readonly step: (input: Input) => void;
  /** The epoch that this member leads, once it has applied the entries of earlier leaders. Otherwise 0. */
  readonly leaderEpoch: () => number;
}

export class Maintenance {
  readonly trimmer: LogTrimmer;
  /** The handlers of the requests that other members' maintenance sends. */
  readonly handlers: readonly [Operation, RpcHandler][];
  readonly #replica: Replica;
  readonly #isLeader: () => boolean;
  readonly #compactor: Compactor;
  readonly #sampleFetcher: SampleFetcher | null;

  constructor(replica: Replica, options: ReplicaOptions, { rpc, step, leaderEpoch }: MaintenancePorts) {
    this.#replica = replica;
    this.#isLeader = () => leaderEpoch() !== 0;
    this.#compactor = new Compactor(
      options.compactor,
      (command) => replica.propose(command, () => {}, { onlyInEpoch: leaderEpoch() }),
      options.environment.logger,
    );
    this.trimmer = new LogTrimmer(options, rpc, step);
    const { samples } = this.#compactor;
    this.#sampleFetcher = samples === null ? null : new SampleFetcher(samples, options, rpc);
    this.handlers = [retainedIndexHandler(options.engine), samplesHandler(samples, options.environment.clock)];
  }

  tick(now: number): void {
    this.trimmer.tick(now);
    this.#compactor.samples?.record(now, this.#replica.keyspace.revision);
    this.#sampleFetcher?.tick(now);
    if (this.#isLeader()) this.#compactor.tick(now, this.#replica.keyspace);
  }

  /** Called when this member is not the leader. */
  demote(): void {
    this.#compactor.demote();
  }
}
