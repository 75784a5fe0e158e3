/**
 * Drops log entries from memory once every member has applied and synced them, without waiting for a snapshot. They
 * stay on disk. While a member lags, is down or does not support the `retainedIndex` request, only snapshots shorten
 * the log.
 *
 * Trimming is always safe: a member that still needs a dropped entry, such as a new member, receives a snapshot.
 */
import type { Engine, Input } from "../consensus/engine.ts";
import type { ReplicaOptions } from "./options.ts";
import { Operation, type PeerRpc, type RpcHandler } from "./peer-rpc.ts";

/**
 * The log is trimmed in steps of this many bytes, or of `catchUpBytes` if that is smaller. The last full step is kept.
 */
const STEP_BYTES: number = 1 << 20;
/** Approximate memory used by an entry, excluding its data. */
const ENTRY_OVERHEAD_BYTES = 256;
const INTERVAL_MS = 100;
const RETRY_MS = 1_000;

/** Returns the RPC handler that reports the index up to which this member needs no entries from its peers. */
export function retainedIndexHandler(engine: Engine): [Operation, RpcHandler] {
  return [Operation.retainedIndex, () => Promise.resolve(Math.min(engine.status.applied, engine.status.durableIndex))];
}

export class LogTrimmer {
  readonly #options: ReplicaOptions;
  readonly #requests: () => PeerRpc;
  readonly #step: (input: Input) => void;
  /** The indexes at which the last full step began and ended, and the bytes applied since. */
  #stepStart = 0;
  #stepEnd = 0;
  #bytes = 0;
  #dueAt = 0;

  constructor(options: ReplicaOptions, requests: () => PeerRpc, step: (input: Input) => void) {
    this.#options = options;
    this.#requests = requests;
    this.#step = step;
  }

  entryApplied(index: number, bytes: number): void {
    this.#bytes += bytes + ENTRY_OVERHEAD_BYTES;
    if (this.#bytes < Math.min(STEP_BYTES, this.#options.catchUpBytes)) return;
    this.#bytes = 0;
    this.#stepStart = this.#stepEnd;
    this.#stepEnd = index;
  }

  tick(now: number): void {
    if (now < this.#dueAt || this.#stepStart < this.#options.engine.status.firstIndex) return;
    const { clock } = this.#options.environment;
    this.#dueAt = Number.POSITIVE_INFINITY;
    this.#retainedByPeers().then(
      (index) => {
        this.#dueAt = clock.now() + INTERVAL_MS;
        this.#step({ type: "trim", upTo: Math.min(index, this.#stepStart) });
      },
      () => {
        this.#dueAt = clock.now() + RETRY_MS;
      },
    );
  }

  async #retainedByPeers(): Promise<number> {
    const { engine, memberId, callTimeoutMs } = this.#options;
    const { voters, outgoing, learners } = engine.status.membership;
    const peers = [...new Set([...voters, ...outgoing, ...learners])].filter((id) => id !== memberId);
    const responses = peers.map((id) => this.#requests().call(id, Operation.retainedIndex, null, callTimeoutMs));
    return Math.min(...(await Promise.all(responses)).map((index) => (Number.isInteger(index) ? Number(index) : 0)));
  }
}
