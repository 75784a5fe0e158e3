/**
 * Sends new messages if the queue has capacity. The client enforces `maxLength`, because a limit on the broker would
 * also refuse retries.
 */
import { hasCode, type OperationContext } from "../../context/operation-context.ts";
import { queueFull } from "../../work/errors.ts";
import type { Batch } from "./batch.ts";
import type { Broker } from "./broker.ts";
import { publishRejected } from "./errors.ts";
import type { Publisher } from "./publisher.ts";
import type { Topology } from "./topology.ts";

/** How long a measured queue length stays valid, and the polling interval of a full queue. */
const RECOUNT_MS = 250;

export class Sender {
  readonly #broker: Broker;
  readonly #topology: Topology;
  readonly #publisher: Publisher;
  readonly #description: string;
  #admitted = 0;
  #finished = 0;
  /** The estimated queue length is this value plus `#admitted`. */
  #baseline = 0;
  #countedAt = -Infinity;
  #counting: Promise<void> | null = null;
  #onIdle: (() => void) | undefined;

  constructor(broker: Broker, topology: Topology, publisher: Publisher, description: string) {
    this.#broker = broker;
    this.#topology = topology;
    this.#publisher = publisher;
    this.#description = description;
    broker.beforeClose.add(() => this.#idle());
  }

  async send(batch: Batch, maxLength: number, waitsForCapacity: boolean, ctx: OperationContext): Promise<void> {
    for (let unsent = batch.indexes; unsent.length > 0; ) {
      try {
        let indexes = unsent;
        if (maxLength === Infinity) this.#admitted += indexes.length;
        else indexes = unsent.slice(0, await this.#admit(unsent.length, maxLength, ctx));
        try {
          const rejected = await this.#publisher.offer({ ...batch, indexes }, ctx);
          unsent = rejected.concat(unsent.slice(indexes.length));
          if (rejected.length > 0) throw publishRejected(this.#description);
        } finally {
          this.#finished += indexes.length;
          if (this.#finished === this.#admitted) this.#onIdle?.();
        }
      } catch (error) {
        if (!waitsForCapacity || !hasCode(error, "QUEUE_FULL")) throw error;
        ctx.beforeBlocking();
        await ctx.sleep(RECOUNT_MS);
      }
    }
  }

  /** Reserves capacity for up to `wanted` messages, and returns how many fit. Throws `QUEUE_FULL` if none does. */
  async #admit(wanted: number, maxLength: number, ctx: OperationContext): Promise<number> {
    const free = (): number => maxLength - this.#baseline - this.#admitted;
    if (free() < wanted || performance.now() - this.#countedAt > RECOUNT_MS) {
      await this.#broker.request(this.#description, ctx, () => (this.#counting ??= this.#count()));
    }
    const count = Math.min(wanted, free());
    if (count <= 0) throw queueFull(this.#description, maxLength);
    this.#admitted += count;
    return count;
  }

  async #count(): Promise<void> {
    const finished = this.#finished;
    try {
      this.#baseline = (await this.#topology.backlog()) - finished;
      this.#countedAt = performance.now();
    } finally {
      this.#counting = null;
    }
  }

  #idle(): Promise<void> {
    return new Promise((resolve) => {
      this.#onIdle = resolve;
      if (this.#finished === this.#admitted) resolve();
    });
  }
}
