/**
 * Hashes of all that a member has, for those who compare members by them. Each takes a while and holds the history that it
 * reads, so there is one at a time, whoever asks; and who asks for a revision that is not begun yet shares its hash.
 */
import type { Clock } from "../../environment.ts";
import { etcdErrors } from "../../shared/wire/etcd-errors.ts";
import type { Replica } from "../replica/interface.ts";
import type { KeyspaceHash } from "../state-machine/keyspace.ts";
import type { Call } from "./grpc-listener.ts";

/** What etcd reports for an empty store. The CRC of no records is 0, which protobuf and JSON responses would omit. */
const EMPTY_HASH = 1_084_519_789;

interface PendingHash {
  /** Who wants to know. When all have gone, nobody needs it. */
  readonly calls: Call[];
  readonly hash: Promise<KeyspaceHash>;
}

export class Hashing {
  readonly #replica: Pick<Replica, "keyspace">;
  readonly #clock: Pick<Clock, "soon">;
  /** Not begun, by revision. */
  readonly #pending = new Map<number, PendingHash>();
  #last: Promise<unknown> = Promise.resolve();

  constructor(replica: Pick<Replica, "keyspace">, clock: Pick<Clock, "soon">) {
    this.#replica = replica;
    this.#clock = clock;
  }

  /** Of what can be read at a revision; 0: at the newest one. */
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
    const image = this.#replica.keyspace.freeze();
    try {
      const slices = image.hash(revision);
      while (calls.some(({ cancelled }) => !cancelled)) {
        const slice = slices.next();
        if (slice.done === true) return { ...slice.value, hash: slice.value.hash || EMPTY_HASH };
        // Leaves the event loop free in between.
        await new Promise<void>((resolve) => this.#clock.soon(resolve));
      }
      throw etcdErrors.requestCanceled();
    } finally {
      image.release();
    }
  }
}
