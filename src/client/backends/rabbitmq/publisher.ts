/**
 * Publishes the messages of one queue in order. A message is resent only if the broker reported that it was not stored.
 */

import { hasCode, type OperationContext } from "../../context/operation-context.ts";
import { unavailable } from "../../drivers/errors.ts";
import type { Batch } from "./batch.ts";
import type { Broker } from "./broker.ts";
import { Confirms } from "./confirms.ts";
import { publishRejected } from "./errors.ts";
import type { Topology } from "./topology.ts";

const MAX_DECLARATIONS = 3;

export class Publisher {
  readonly #broker: Broker;
  readonly #topology: Topology;
  readonly #description: string;
  #confirms: Confirms | null = null;
  #opening: Promise<Confirms> | null = null;
  /** Preparations in progress, by number of delay levels. Waiting sends share one promise, so they resume in order. */
  readonly #preparing = new Map<number, Promise<void>>();

  constructor(broker: Broker, topology: Topology, description: string) {
    this.#broker = broker;
    this.#topology = topology;
    this.#description = description;
  }

  /**
   * Resolves when every message is stored.
   * @throws QuorateError `QUEUE_FULL`, `OUTCOME_UNKNOWN`, `UNAVAILABLE`
   */
  async publish(batch: Batch, ctx: OperationContext): Promise<void> {
    if ((await this.offer(batch, ctx)).length > 0) throw publishRejected(this.#description);
  }

  /** Like `publish`, but returns the indexes of the messages that the broker rejected. */
  async offer(batch: Batch, ctx: OperationContext): Promise<number[]> {
    const { levels } = batch.route;
    const rejected: number[] = [];
    for (let declarations = 0; declarations < MAX_DECLARATIONS; ) {
      const confirms = this.#confirms;
      const isUsable = confirms?.isOpen && confirms.connection.blocked === null;
      if (!isUsable || !this.#topology.has(levels) || this.#preparing.has(levels)) {
        await this.#ready(levels, ctx);
        continue;
      }
      const outcome = await ctx.raceWrite(`a send to ${this.#description}`, () => confirms.publish(batch));
      rejected.push(...outcome.rejected);
      if (outcome.unroutable.length === 0) return rejected;
      batch = { ...batch, indexes: outcome.unroutable };
      this.#topology.invalidate();
      declarations++;
    }
    throw unavailable(
      `RabbitMQ cannot route to ${this.#description}: check whether its queues or bindings are being deleted`,
    );
  }

  async #ready(levels: number, ctx: OperationContext): Promise<void> {
    ctx.throwIfDone();
    const preparing = this.#preparing.get(levels) ?? this.#prepare(levels);
    this.#preparing.set(levels, preparing);
    try {
      await ctx.race(preparing);
    } catch (error) {
      // A caller with its own timeout keeps waiting.
      if (!hasCode(error, "UNAVAILABLE") || ctx.callOptions().timeoutMs === undefined) throw error;
    }
  }

  async #prepare(levels: number): Promise<void> {
    using ctx = this.#broker.context(this.#description);
    try {
      await this.#broker.request(this.#description, ctx, async () => {
        await this.#topology.ensure(levels);
        this.#opening ??= this.#open();
        this.#confirms = await this.#opening;
      });
    } finally {
      this.#preparing.delete(levels);
    }
  }

  async #open(): Promise<Confirms> {
    try {
      const connection = await this.#broker.connection("publish");
      if (connection.blocked !== null) {
        throw unavailable(`RabbitMQ is blocking publishers (${connection.blocked}): free memory or disk space on it`);
      }
      if (this.#confirms?.isOpen) return this.#confirms;
      return new Confirms(
        connection,
        await connection.confirmChannel(),
        this.#description,
        this.#broker.requestTimeoutMs,
      );
    } finally {
      this.#opening = null;
    }
  }
}
