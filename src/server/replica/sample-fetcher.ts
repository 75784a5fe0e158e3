/**
 * Fetches each peer's revision samples once after a start, so that rolling restarts do not delay periodic compaction.
 * After one retention period, this member's own samples suffice.
 */
import type { Clock, MemberId } from "../../environment.ts";
import type { ReplicaOptions } from "./options.ts";
import { Operation, type PeerRpc, type RpcHandler } from "./peer-rpc.ts";
import type { RevisionSamples } from "./revision-samples.ts";

const INTERVAL_MS = 200;

export function samplesHandler(samples: RevisionSamples | null, clock: Clock): [Operation, RpcHandler] {
  return [Operation.revisionSamples, () => Promise.resolve(samples?.report(clock.now()) ?? [])];
}

export class SampleFetcher {
  readonly #samples: RevisionSamples;
  readonly #options: ReplicaOptions;
  readonly #rpc: () => PeerRpc;
  readonly #endsAt: number;
  /** The peers that have responded, or have a request in flight. */
  readonly #requested = new Set<MemberId>();
  #dueAt = 0;

  constructor(samples: RevisionSamples, options: ReplicaOptions, rpc: () => PeerRpc) {
    this.#samples = samples;
    this.#options = options;
    this.#rpc = rpc;
    this.#endsAt = options.environment.clock.now() + samples.retentionMs;
  }

  tick(now: number): void {
    if (now < this.#dueAt || now > this.#endsAt) return;
    this.#dueAt = now + INTERVAL_MS;
    const { engine, environment, transport, memberId, callTimeoutMs } = this.#options;
    const { voters, learners } = engine.status.membership;
    for (const id of [...voters, ...learners]) {
      if (id === memberId || this.#requested.has(id) || transport.link(id)?.connected !== true) continue;
      this.#requested.add(id);
      this.#rpc()
        .call(id, Operation.revisionSamples, null, callTimeoutMs)
        .then(
          (report) => this.#samples.merge(environment.clock.now(), report),
          () => this.#requested.delete(id),
        );
    }
  }
}
