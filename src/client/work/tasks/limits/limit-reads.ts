/** Combines the reads of limit keys that are checked in the same event-loop iteration into one request. */
import type { Store } from "../../../connection/store.ts";
import type { OperationContext } from "../../../context/operation-context.ts";
import { type Reads, type Results, readNamed } from "../../../kv/multi-read.ts";

interface Batch {
  readonly all: Reads[];
  readonly response: Promise<{ readonly all: readonly unknown[]; readonly revision: number }>;
  messages: number;
}

export class LimitReads {
  readonly #store: Store;
  readonly #maxMessages: number;
  #open: Batch | null = null;

  /** @param maxMessages bounds the size of a response */
  constructor(store: Store, maxMessages: number) {
    this.#store = store;
    this.#maxMessages = maxMessages;
  }

  /**
   * @param messages the most that `reads` returns
   * @param ctx must end together with those of the other callers, because the request uses only one
   */
  async read<const Shape extends Reads>(
    reads: Shape,
    messages: number,
    ctx: OperationContext,
  ): Promise<{ readonly results: Results<Shape>; readonly revision: number }> {
    if (this.#open === null || this.#open.messages + messages > this.#maxMessages) {
      const all: Reads[] = [];
      this.#open = { all, response: this.#send(all, ctx), messages: 0 };
    }
    this.#open.messages += messages;
    const at = this.#open.all.push(reads) - 1;
    const { all, revision } = await this.#open.response;
    return { results: all[at] as Results<Shape>, revision };
  }

  async #send(all: readonly Reads[], ctx: OperationContext): Promise<Awaited<Batch["response"]>> {
    await new Promise<void>((resolve) => this.#store.clock.soon(resolve));
    if (this.#open?.all === all) this.#open = null;
    ctx.throwIfDone();
    return await readNamed(this.#store, { all }, ctx);
  }
}
