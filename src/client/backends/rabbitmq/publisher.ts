/**
 * Publishes the messages of one queue or exchange in order. A message is resent only if the broker reported that it was not stored.
 */

import type { QuorateError } from "../../../errors.ts";
import { nodeClock } from "../../../shared/node/clock.ts";
import { outsideTrace } from "../../../shared/tracing/context.ts";
import { hasCode, type OperationContext } from "../../context/operation-context.ts";
import { FailedSends } from "../../drivers/messages/failed-sends.ts";
import type { Batch } from "./batch.ts";
import type { Broker } from "./broker.ts";
import { Confirms } from "./confirms.ts";
import { blocked, publishRejected } from "./errors.ts";
import type { Route } from "./layout.ts";

const MAX_DECLARATIONS = 3;

/** What must exist on the broker before a message is published. */
export interface Routes {
  /** Whether routes with this number of delay levels are ready. */
  has(levels: number): boolean;
  ensure(levels: number): Promise<void>;
  /** Called when a message was unroutable. Returns whether `ensure` may repair its route. */
  invalidate(): boolean;
  unroutable(route: Route, isExchangeMissing: boolean): QuorateError;
}

export class Publisher {
  readonly #broker: Broker;
  readonly #topology: Routes;
  readonly #onStored: ((route: Route) => void) | undefined;
  readonly #description: string;
  readonly #failedSends: FailedSends;
  #confirms: Confirms | null = null;
  #opening: Promise<Confirms> | null = null;
  /** Preparations in progress, by number of delay levels. Waiting sends share one promise, so they resume in order. */
  readonly #preparing = new Map<number, Promise<void>>();

  constructor(broker: Broker, description: string, topology: Routes, onStored?: (route: Route) => void) {
    this.#onStored = onStored;
    this.#broker = broker;
    this.#topology = topology;
    this.#description = description;
    this.#failedSends = new FailedSends(nodeClock, broker.progress, `a send to ${description}`);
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
    for (let declarations = 0; ; ) {
      const confirms = this.#confirms;
      const isUsable = confirms?.isOpen && confirms.connection.blocked === null;
      if (!isUsable || !this.#topology.has(levels) || this.#preparing.has(levels)) {
        await this.#ready(levels, ctx);
        continue;
      }
      const outcome = await ctx.raceWrite(`a send to ${this.#description}`, () => confirms.publish(batch));
      rejected.push(...outcome.rejected);
      this.#onStored?.(batch.route);
      if (outcome.unroutable.length === 0) return rejected;
      if (!this.#topology.invalidate() || ++declarations === MAX_DECLARATIONS) {
        throw this.#topology.unroutable(batch.route, outcome.isExchangeMissing === true);
      }
      batch = { ...batch, indexes: outcome.unroutable };
    }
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
        this.#opening ??= outsideTrace(() => this.#open());
        this.#confirms = await this.#opening;
      });
    } finally {
      this.#preparing.delete(levels);
    }
  }

  async #open(): Promise<Confirms> {
    try {
      const connection = await this.#broker.connection("publish");
      // Messages on another node could overtake those that are still in flight.
      if (this.#confirms?.connection.isRetired) await this.#confirms.drained();
      if (connection.blocked !== null) throw blocked(connection.blocked);
      if (this.#confirms?.isOpen) return this.#confirms;
      return new Confirms(
        connection,
        await connection.confirmChannel(),
        this.#description,
        this.#broker,
        this.#failedSends,
      );
    } finally {
      this.#opening = null;
    }
  }
}
