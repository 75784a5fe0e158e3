/** Holds calls until this member has applied everything that was committed when they arrived, and keeps their order. */
import type { QuorateError } from "../../../errors.ts";
import { etcdErrors } from "../../../shared/wire/etcd-errors.ts";
import type { Replica } from "../../replica/interface.ts";

type Done = (error: QuorateError | null) => void;

const MAX_WAITING_CALLS = 50_000;
const MAX_WAITING_BYTES = 128 * 2 ** 20;

export class CatchUp {
  readonly #replica: Pick<Replica, "linearize">;
  readonly #maxBytes: number;
  /** The waiting calls, keyed by their order of arrival. */
  readonly #waiting = new Map<number, { readonly bytes: number; readonly done: Done }>();
  #oldest = 0;
  #next = 0;
  #bytes = 0;

  constructor(replica: Pick<Replica, "linearize">, maxBytes: number = MAX_WAITING_BYTES) {
    this.#replica = replica;
    this.#maxBytes = maxBytes;
  }

  /** @throws QuorateError TOO_MANY_REQUESTS if too many calls or bytes are waiting */
  wait(bytes: number, done: Done): void {
    const { size } = this.#waiting;
    if (size >= MAX_WAITING_CALLS || (size > 0 && this.#bytes + bytes > this.#maxBytes))
      throw etcdErrors.tooManyRequests();
    const id = this.#next++;
    this.#waiting.set(id, { bytes, done });
    this.#bytes += bytes;
    this.#replica.linearize((error) => {
      // Linearizable reads can complete out of order. A completed read also releases every call that arrived before it.
      while (this.#oldest <= id) this.#release(this.#oldest++, error);
    });
  }

  #release(id: number, error: QuorateError | null): void {
    const call = this.#waiting.get(id);
    if (call === undefined) return;
    this.#waiting.delete(id);
    this.#bytes -= call.bytes;
    call.done(error);
  }
}
