/**
 * Computes keyspace hashes, which clients use to compare members. Hashing is slow and pins the history that it reads,
 * so only one hash is computed at a time. Requests for the same revision share a computation that has not started yet.
 */
import type { Clock } from "../../environment.ts";
import { etcdErrors } from "../../shared/wire/etcd-errors.ts";
import type { Replica } from "../replica/interface.ts";
import type { KeyspaceHash } from "../state-machine/keyspace.ts";
import type { Call } from "./grpc-listener.ts";
import { installed } from "./service-context.ts";

/**
 * The hash that etcd reports for an empty store. It replaces 0, the CRC of no records, which protobuf and JSON
 * responses would omit.
 */
const EMPTY_HASH = 1_084_519_789;

interface PendingHash {
  /** The calls that wait for this hash. The computation is abandoned when all of them are cancelled. */
  readonly calls: Call[];
  readonly hash: Promise<KeyspaceHash>;
}

export class Hashing {
  readonly #replica: Pick<Replica, "keyspace" | "afterInstall">;
  readonly #clock: Pick<Clock, "soon">;
  /** The computations that have not started yet, by revision. */
  readonly #pending = new Map<number, PendingHash>();
  #last: Promise<unknown> = Promise.resolve();

  constructor(replica: Pick<Replica, "keyspace" | "afterInstall">, clock: Pick<Clock, "soon">) {
    this.#replica = replica;
    this.#clock = clock;
  }

  /** Returns the hash of the keyspace at `revision`. 0 means the latest revision. */
  hashAt(revision: number, call: Call): Promise<KeyspaceHash> {
    const pending = this.#pending.get(revision);
    if (pending !== undefined) {
      pending.calls.push(call);
      return pending.hash;
    }
    const calls = [call];
    const begin = (): Promise<KeyspaceHash> => {
      this.#pending.delete(revision);
      return this.#compute(revision, calls);
    };
    const hash = this.#last.then(begin, begin);
    this.#last = hash;
    this.#pending.set(revision, { calls, hash });
    return hash;
  }

  async #compute(revision: number, calls: readonly Call[]): Promise<KeyspaceHash> {
    while (!this.#replica.keyspace.hasData) await installed(this.#replica);
    const image = this.#replica.keyspace.freeze();
    try {
      const slices = image.hash(revision);
      while (calls.some(({ cancelled }) => !cancelled)) {
        const slice = slices.next();
        if (slice.done === true) return { ...slice.value, hash: slice.value.hash || EMPTY_HASH };
        // Yield to the event loop between slices.
        await new Promise<void>((resolve) => this.#clock.soon(resolve));
      }
      throw etcdErrors.requestCanceled();
    } finally {
      image.release();
    }
  }
}
