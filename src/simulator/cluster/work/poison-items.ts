/**
 * Checks that batches with a poison item make progress: within one attempt, each batch that throws is smaller than the
 * one before, whichever client runs it.
 */

/** A lost claim can leave a first attempt uncounted, also after a replay, and the halving then starts again. */
const MAX_RESTARTS = 2;

export class PoisonItems {
  readonly #throws = new Map<string, { readonly attempt: number; readonly size: number; readonly restarts: number }>();

  /** Records that an item has made a batch of `size` throw. Returns the violation, if any. */
  onThrow(item: string, attempt: number, size: number): Error | null {
    const last = this.#throws.get(item);
    const restarts = last?.attempt === attempt ? last.restarts + (size >= last.size ? 1 : 0) : 0;
    this.#throws.set(item, { attempt, size, restarts });
    if (restarts <= MAX_RESTARTS) return null;
    return new Error(
      `${item} makes no progress: the halving of its batch restarted ${restarts} times in attempt ${attempt}`,
    );
  }

  onAlone(item: string): void {
    this.#throws.delete(item);
  }
}
