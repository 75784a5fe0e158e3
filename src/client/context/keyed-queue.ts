/** Runs one call at a time for each key, in the order of arrival. A key without calls takes no memory. */
import type { OperationContext } from "./operation-context.ts";

interface Entry {
  /** Idempotent. Null for a call that did not have to wait. */
  start: (() => void) | null;
}

export class KeyedQueue<Key = string> {
  /** The first entry of each set is running, or about to. */
  readonly #queues = new Map<Key, Set<Entry>>();

  /** The number of keys that have a call. */
  get size(): number {
    return this.#queues.size;
  }

  /** The number of calls for `key`, including the one that is running. */
  lengthOf(key: Key): number {
    return this.#queues.get(key)?.size ?? 0;
  }

  /**
   * Runs `work` when the earlier calls for `key` have settled, or synchronously if there are none.
   * @param waiting limits only the wait. If it ends first, the call leaves the queue and rejects with its reason.
   */
  async run<T>(key: Key, work: () => T, waiting?: OperationContext): Promise<Awaited<T>> {
    const entry: Entry = { start: null };
    const queue = this.#queues.get(key) ?? new Set();
    this.#queues.set(key, queue.add(entry));
    try {
      if (queue.size > 1) {
        const started = new Promise<void>((resolve) => {
          entry.start = resolve;
        });
        await (waiting?.race(started) ?? started);
      }
      return await work();
    } finally {
      queue.delete(entry);
      const [first] = queue;
      if (first === undefined) this.#queues.delete(key);
      else first.start?.();
    }
  }
}
