/** Bounds the memory that a batch consumer uses for large payloads. A message waits for its share before its chunks are read. */
import type { OperationContext } from "../../../client/context/operation-context.ts";
import { CHUNK_BYTES } from "../../storage/chunks.ts";

const MAX_CHUNKS = (64 * 2 ** 20) / CHUNK_BYTES;

export class PayloadBudget {
  #used = 0;
  /** In the order of their calls. */
  readonly #waiting = new Set<{ readonly chunks: number; readonly grant: () => void }>();

  /**
   * Returns the function that frees the share. Call it once.
   * @throws QuorateError the error that ended `ctx`
   */
  async acquire(chunks: number, ctx: OperationContext): Promise<() => void> {
    const { promise: granted, resolve: grant } = Promise.withResolvers<void>();
    const request = { chunks, grant };
    const release = (): void => {
      if (!this.#waiting.delete(request)) this.#used -= chunks;
      this.#grant();
    };
    this.#waiting.add(request);
    this.#grant();
    try {
      await ctx.race(granted);
    } catch (error) {
      release();
      throw error;
    }
    return release;
  }

  #grant(): void {
    for (const request of this.#waiting) {
      if (this.#used > 0 && this.#used + request.chunks > MAX_CHUNKS) return;
      this.#waiting.delete(request);
      this.#used += request.chunks;
      request.grant();
    }
  }
}
