/**
 * Lets a lock's release resolve before its key is deleted, on a member that only this store can reach. The deletion then
 * shares a log write with the next request.
 *
 * No caller can tell the difference. Later writes are sent after the deletion, and reads of the key wait for it. If the
 * process dies first, the next start revokes the holder's session (`server/member/thread/stale-sessions.ts`).
 */
import type { Clock } from "../../../environment.ts";
import type { ByteString, RangeRequest, RequestOp, TxnRequest } from "../../../shared/wire/kv.ts";
import { upperBound } from "../../../shared/wire/range-rules.ts";

type KeyRange = Pick<RangeRequest, "key" | "rangeEnd">;

export class DeferredReleases {
  readonly #clock: Pick<Clock, "soon">;
  /** For each key that is not deleted yet, a promise that resolves when it is. */
  readonly #deletions = new Map<ByteString, Promise<void>>();
  #unsent: (() => void)[] = [];

  constructor(clock: Pick<Clock, "soon">) {
    this.#clock = clock;
  }

  get size(): number {
    return this.#deletions.size;
  }

  /** Calls `deleteKey`, which must not reject, at the next `send` or at the end of this event-loop iteration. */
  add(key: ByteString, deleteKey: () => Promise<void>): void {
    const { promise, resolve } = Promise.withResolvers<void>();
    const finish = (): void => {
      if (this.#deletions.get(key) === promise) this.#deletions.delete(key);
      resolve();
    };
    this.#deletions.set(key, promise);
    if (this.#unsent.push(() => void deleteKey().then(finish)) === 1) this.#clock.soon(this.send);
  }

  /** Starts the deletions. Call it before each write. */
  readonly send = (): void => {
    for (const start of this.#unsent.splice(0)) start();
  };

  /** Returns a promise for the deletions that a read could observe, or null if there are none. */
  observedBy(read: KeyRange | TxnRequest): Promise<unknown> | null {
    if (this.#deletions.size === 0) return null;
    const ranges = "success" in read ? rangesReadBy(read) : [read];
    const awaited = [...this.#deletions].filter(([key]) => ranges.some((range) => contains(range, key)));
    if (awaited.length === 0) return null;
    this.send();
    return Promise.all(awaited.map(([, deletion]) => deletion));
  }
}

/** Returns the ranges that a transaction compares or reads. */
function rangesReadBy({ compare, success, failure }: TxnRequest): readonly KeyRange[] {
  const rangesOf = (op: RequestOp): readonly KeyRange[] =>
    op.type === "txn" ? rangesReadBy(op.request) : op.type === "range" ? [op.request] : [];
  return [...compare, ...success.flatMap(rangesOf), ...failure.flatMap(rangesOf)];
}

function contains({ key: first, rangeEnd }: KeyRange, key: ByteString): boolean {
  if (rangeEnd === "") return key === first;
  const end = upperBound(rangeEnd);
  return key >= first && (end === null || key < end);
}
