/**
 * Sends new messages if the queue has capacity. The client enforces `maxLength`, because a limit on the broker would
 * also refuse retries.
 */
import { hasCode, type OperationContext } from "../../client/context/operation-context.ts";
import { monitorWait } from "../../client/context/stuck-waits.ts";
import { queueFull } from "../../work/checks/errors.ts";
import { noWorker } from "../../work/handlers/wait-causes.ts";
import type { Batch } from "./batch.ts";
import type { Broker } from "./broker.ts";
import { publishRejected } from "./errors.ts";
import type { Route } from "./layout.ts";
import type { Publisher } from "./publisher.ts";

/** How long a measured queue length stays valid, and the polling interval of a full queue. */
const RECOUNT_MS = 250;

export interface LengthLimit {
  readonly maxLength: number;
  backlog(): Promise<number>;
}

export class Sender {
  readonly #broker: Broker;
  readonly #publisherOf: (route: Route) => Publisher;
  readonly #description: string;
  readonly #countConsumers: (() => Promise<number>) | undefined;
  #admitted = 0;
  #finished = 0;
  /** The estimated queue length is this value plus `#admitted`. */
  #baseline = 0;
  #countedAt = -Infinity;
  #counting: Promise<void> | null = null;
  #onIdle: (() => void) | undefined;

  constructor(
    broker: Broker,
    description: string,
    publisherOf: (route: Route) => Publisher,
    countConsumers?: () => Promise<number>,
  ) {
    this.#countConsumers = countConsumers;
    this.#broker = broker;
    this.#publisherOf = publisherOf;
    this.#description = description;
    broker.beforeClose.add(() => this.#idle());
  }

  async send(batch: Batch, limit: LengthLimit | null, waitsForCapacity: boolean, ctx: OperationContext): Promise<void> {
    let monitor: Disposable | undefined;
    try {
      for (let unsent = batch.indexes; unsent.length > 0;) {
        try {
          let indexes = unsent;
          if (limit === null) this.#admitted += indexes.length;
          else indexes = unsent.slice(0, await this.#admit(unsent.length, limit, ctx));
          try {
            const rejected = await this.#publisherOf(batch.route).offer({ ...batch, indexes }, ctx);
            unsent = rejected.concat(unsent.slice(indexes.length));
            if (rejected.length > 0) throw publishRejected(this.#description);
          } finally {
            this.#finished += indexes.length;
            if (this.#finished === this.#admitted) this.#onIdle?.();
          }
        } catch (error) {
          if (!waitsForCapacity || !hasCode(error, "QUEUE_FULL")) throw error;
          ctx.beforeBlocking();
          monitor ??= this.#monitor();
          await ctx.sleep(RECOUNT_MS);
        }
      }
    } finally {
      monitor?.[Symbol.dispose]();
    }
  }

  #monitor(): Disposable {
    return monitorWait({ clock: this.#broker.clock }, this.#description, async () =>
      (await this.#countConsumers?.()) === 0 ? noWorker(this.#description, "a send waits for free capacity") : null,
    );
  }

  /** Reserves capacity for up to `wanted` messages, and returns how many fit. Throws `QUEUE_FULL` if none does. */
  async #admit(wanted: number, limit: LengthLimit, ctx: OperationContext): Promise<number> {
    const { maxLength } = limit;
    const free = (): number => maxLength - this.#baseline - this.#admitted;
    if (free() < wanted || performance.now() - this.#countedAt > RECOUNT_MS) {
      await this.#broker.request(this.#description, ctx, () => (this.#counting ??= this.#count(limit)));
    }
    const count = Math.min(wanted, free());
    if (count <= 0) throw queueFull(this.#description, maxLength);
    this.#admitted += count;
    return count;
  }

  async #count(limit: LengthLimit): Promise<void> {
    const finished = this.#finished;
    try {
      this.#baseline = (await limit.backlog()) - finished;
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
