/** Keeps a subscription open through outages, and dead-letters the messages that no handler should receive. */

import { nodeClock } from "../../../shared/node/clock.ts";
import { hasCode } from "../../context/operation-context.ts";
import { BrokerConsumer } from "../../drivers/messages/consumer.ts";
import { decodeBody } from "../../drivers/messages/encoding.ts";
import type { Codec } from "../../kv/codec.ts";
import { endsDelivery } from "../../work/errors.ts";
import { MessageFailures } from "../../work/message-failures.ts";
import type { QueueContext } from "./context.ts";
import { clientClosed, requestError } from "./errors.ts";
import { type Delivered, deadLetter, move, RabbitMessage } from "./message.ts";
import { attemptOf, messageIdOf, requeuedProperties, wasInterrupted } from "./properties.ts";
import { Subscription } from "./subscription.ts";

/** AMQP's prefetch count has 16 bits. */
const MAX_PREFETCH = 65_535;
const RESUBSCRIBE_MS = 250;

export interface ConsumerSettings<T> {
  readonly codec: Codec<never, T>;
  readonly attempts: number;
  readonly prefetch: number;
  /**
   * Whether a message's last attempt after a crash runs in isolation. Isolation is not possible with `receive`, whose
   * caller may need more messages before it settles one.
   */
  readonly isolates: boolean;
}

export class RabbitConsumer<T> extends BrokerConsumer<RabbitMessage<T>> {
  readonly failures: MessageFailures;
  readonly #context: QueueContext;
  readonly #settings: ConsumerSettings<T>;
  /** The operations in flight that move a message back to the queue or to the dead-letter queue. */
  readonly #moves = new Set<Promise<void>>();
  #subscription: Subscription | null = null;
  #prefetch: number;
  #isolated: RabbitMessage<T> | null = null;
  #isolating: Promise<void> = Promise.resolve();

  constructor(context: QueueContext, settings: ConsumerSettings<T>) {
    super();
    this.failures = new MessageFailures(nodeClock, context.description);
    this.#context = context;
    this.#settings = settings;
    this.#prefetch = Math.min(settings.prefetch, MAX_PREFETCH);
  }

  aim(prefetch: number): void {
    this.#prefetch = Math.min(prefetch, MAX_PREFETCH);
    this.#subscription?.resize(this.#prefetch);
  }

  protected start(): void {
    this.#context.broker.beforeClose.add(this.#shutDown);
    this.#run().catch((error: unknown) => this.fail(error));
  }

  protected async stop(unused: readonly RabbitMessage<T>[]): Promise<void> {
    for (const message of unused) this.#returnToQueue(message.delivered);
    await this.#whileConnected(this.#isolating.then(() => this.#pause()));
  }

  protected async release(): Promise<void> {
    if (this.#subscription !== null) await this.#whileConnected(this.#subscription.close());
    this.#context.broker.beforeClose.delete(this.#shutDown);
  }

  protected override onCapacity(): void {
    if (this.#isolated === null || this.#isolated.held) return;
    const { subscription } = this.#isolated.delivered;
    this.#isolated = null;
    // Resume with a prefetch of 1, because the next message may need isolation too. If this fails, the subscription
    // ends and is then replaced.
    subscription.start(1).catch(() => undefined);
  }

  readonly #shutDown = async (): Promise<void> => {
    this.fail(clientClosed());
    this.loseAll();
    await this.close();
  };

  async #run(): Promise<void> {
    const { broker, topology, description } = this.#context;
    using ctx = broker.callContext(description);
    while (!this.closing) {
      try {
        await this.#consume();
      } catch (cause) {
        const error = requestError(description, cause);
        if (!hasCode(error, "UNAVAILABLE")) throw error;
      }
      this.#isolated = null;
      this.loseAll();
      if (this.closing) return;
      topology.invalidate();
      await ctx.sleep(RESUBSCRIBE_MS * (1 + Math.random()));
    }
  }

  /** Subscribes to the queue, and resolves when the subscription has ended. */
  async #consume(): Promise<void> {
    const context = this.#context;
    await context.topology.ensure();
    const channel = await (await context.broker.connection()).channel();
    const subscription: Subscription = new Subscription(channel, context.layout.main, (raw) =>
      this.#accept({ context, subscription, raw }),
    );
    if (this.closing) return await subscription.abort();
    this.#subscription = subscription;
    await subscription.start(Math.min(this.#settings.prefetch, this.#prefetch));
    await subscription.ended;
  }

  #accept(delivered: Delivered): void {
    if (this.closing || this.#isolated !== null) return this.#returnToQueue(delivered);
    const { raw, subscription } = delivered;
    const { codec, attempts, isolates } = this.#settings;
    const attempt = attemptOf(raw);
    if (attempt > attempts) {
      const reason = `delivered ${attempt - 1} times and never acknowledged`;
      return this.#giveUp(delivered, attempt - 1, reason);
    }
    const decoded = decodeBody(codec, raw.content);
    if ("reason" in decoded) return this.#giveUp(delivered, attempt, decoded.reason, decoded.error);
    const message = new RabbitMessage(delivered, decoded.value);
    if (isolates && attempt + 1 > attempts && wasInterrupted(raw)) {
      this.#isolating = this.#isolate(message);
      return;
    }
    this.push(message);
    subscription.resize(this.#prefetch);
  }

  /**
   * Processes a message with no other message in flight. A crash costs every prefetched message an attempt, so a poison
   * message would otherwise cause the others to be dead-lettered too.
   */
  async #isolate(message: RabbitMessage<T>): Promise<void> {
    const { subscription } = message.delivered;
    this.#isolated = message;
    await this.#pause();
    await subscription.sync();
    if (subscription.isOpen && !this.push(message)) this.#returnToQueue(message.delivered);
  }

  async #pause(): Promise<void> {
    await this.#subscription?.pause();
    while (this.#moves.size > 0) await Promise.all(this.#moves);
  }

  /** Returns an unprocessed message to the queue by republishing it, because requeueing would count as an attempt. */
  #returnToQueue(delivered: Delivered): void {
    const { raw, context, subscription } = delivered;
    const properties = requeuedProperties(raw, attemptOf(raw) - 1, wasInterrupted(raw));
    // Pause first: a copy that is in flight to this consumer when it is cancelled would lose an attempt too.
    this.#track(subscription.pause().then(() => move(delivered, context.layout.toMain, properties)));
  }

  /** Dead-letters a message without delivering it, and reports it. */
  #giveUp(delivered: Delivered, attempts: number, reason: string, error?: unknown): void {
    const report = (): void => this.failures.deadLettered(messageIdOf(delivered.raw), attempts, reason, error);
    this.#track(deadLetter(delivered, attempts, reason).then(report));
  }

  #track(moving: Promise<void>): void {
    const tracked = moving
      .catch((error: unknown) => (endsDelivery(error) ? undefined : this.fail(error)))
      .finally(() => this.#moves.delete(tracked));
    this.#moves.add(tracked);
  }

  /**
   * Waits for `work` only while the subscription is open, so that an outage does not block closing. The broker
   * redelivers any unsettled messages.
   */
  async #whileConnected(work: Promise<void>): Promise<void> {
    const { broker, description } = this.#context;
    using ctx = broker.context(description, { timeoutMs: broker.requestTimeoutMs });
    await ctx.race(Promise.race([work, this.#subscription?.ended])).catch(() => undefined);
  }
}
