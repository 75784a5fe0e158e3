/**
 * Publishes the messages of one queue or exchange in order. A message is resent only if the broker reported that it was not stored.
 */

import { FailedSends } from "../../brokers/failed-sends.ts";
import { SendWindow, type Ticket } from "../../client/connection/overload/send-window.ts";
import { hasCode, type OperationContext } from "../../client/context/operation-context.ts";
import { failureOf } from "../../client/drivers/admission.ts";
import type { QuorateError } from "../../errors.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import { outsideTrace } from "../../shared/tracing/context.ts";
import type { Batch } from "./batch.ts";
import type { Broker } from "./broker.ts";
import { Confirms, type Outcome } from "./confirms.ts";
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
  readonly #window: SendWindow;
  /** The number of sends that are in the window, or wait for it. */
  #tickets = 0;
  #confirms: Confirms | null = null;
  #opening: Promise<Confirms> | null = null;
  /** Preparations in progress, by number of delay levels. Waiting sends share one promise, so they resume in order. */
  readonly #preparing = new Map<number, Promise<void>>();

  constructor(broker: Broker, description: string, topology: Routes, onStored?: (route: Route) => void) {
    this.#onStored = onStored;
    this.#broker = broker;
    this.#window = new SendWindow(broker.clock);
    this.#topology = topology;
    this.#description = description;
    this.#failedSends = new FailedSends(nodeClock, broker.progress, `a send to ${description}`);
  }

  /**
   * Publishes copies of received messages, which never wait for the send window. Resolves when every one is stored.
   * @throws QuorateError `QUEUE_FULL`, `OUTCOME_UNKNOWN`, `UNAVAILABLE`
   */
  async publish(batch: Batch, ctx: OperationContext): Promise<void> {
    if ((await this.#store(batch, ctx, false)).length > 0) throw publishRejected(this.#description);
  }

  /** Publishes new messages, and returns the indexes of those that the broker rejected. */
  offer(batch: Batch, ctx: OperationContext): Promise<number[]> {
    return this.#store(batch, ctx, true);
  }

  async #store(batch: Batch, ctx: OperationContext, isNew: boolean): Promise<number[]> {
    const { levels } = batch.route;
    const rejected: number[] = [];
    for (let declarations = 0; ;) {
      const ticket = isNew ? this.#enterWindow(batch, ctx) : null;
      let outcome: Outcome | undefined;
      try {
        if (ticket?.admitted) await ctx.race(ticket.admitted);
        const confirms = this.#confirms;
        const isUsable = confirms?.isOpen && confirms.connection.blocked === null;
        if (isUsable && this.#topology.has(levels) && !this.#preparing.has(levels))
          outcome = await ctx.raceWrite(`a send to ${this.#description}`, () => confirms.publish(batch));
      } finally {
        if (ticket !== null) {
          this.#tickets--;
          this.#window.leave(ticket, outcome === undefined ? failureOf(ctx) : "responded");
        }
      }
      if (outcome === undefined) {
        await this.#ready(levels, ctx);
        continue;
      }
      rejected.push(...outcome.rejected);
      this.#onStored?.(batch.route);
      if (outcome.unroutable.length === 0) return rejected;
      if (!this.#topology.invalidate() || ++declarations === MAX_DECLARATIONS) {
        throw this.#topology.unroutable(batch.route, outcome.isExchangeMissing === true);
      }
      batch = { ...batch, indexes: outcome.unroutable };
    }
  }

  #enterWindow({ isPartial }: Batch, { remainingMs }: OperationContext): Ticket | null {
    // A send without a deadline gains nothing by waiting here, but must not overtake an earlier one.
    if (remainingMs === Infinity && this.#tickets === 0) return null;
    this.#tickets++;
    // Shedding one part of a call would leave a gap among its messages.
    return this.#window.enter("write", isPartial === true ? Infinity : remainingMs);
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
