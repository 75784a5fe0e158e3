/** Declares and counts the broker's queues behind one Quorate queue. */
import type { Channel } from "amqplib";
import { messageOf } from "../../client/context/error-message.ts";
import { unavailable } from "../../client/drivers/errors.ts";
import type { QuorateError } from "../../errors.ts";
import type { MessageCounts } from "../../work/api/interfaces.ts";
import { mismatch } from "../../work/checks/errors.ts";
import type { Broker } from "./broker.ts";
import { ACCESS_REFUSED, isMissingQueue, notFound, PRECONDITION_FAILED, replyCode, warnAbout } from "./errors.ts";
import { bindingKey, type Layout, levelHeader, type Route, TICK_MS } from "./layout.ts";
import type { Routes } from "./publisher.ts";

const REDISCOVER_MS = 30_000;

/**
 * The arguments of a quorum queue. The delivery limit is effectively disabled, because consumers enforce `attempts`. By
 * default RabbitMQ 4 would drop a message, even a dead letter, after 20 returns.
 */
const QUORUM = { "x-queue-type": "quorum", "x-delivery-limit": 2 ** 31 - 1 };

/**
 * Returns the arguments of a queue that dead-letters to `exchange`. RabbitMQ ignores the at-least-once strategy unless
 * `x-overflow` is `reject-publish`.
 */
function deadLetterTo(exchange: string, routingKey?: string): object {
  return {
    ...QUORUM,
    "x-dead-letter-exchange": exchange,
    "x-dead-letter-routing-key": routingKey,
    "x-dead-letter-strategy": "at-least-once",
    "x-overflow": "reject-publish",
  };
}

/** The result of a declaration. A `forbidden` queue may exist, but this user may not configure it. */
type Declared = { readonly is: "declared" | "forbidden" } | { readonly is: "different"; readonly argument: string };

export class Topology implements Routes {
  /**
   * Whether the main queue is known to have Quorate's arguments, so that the broker dead-letters the messages that a
   * consumer rejects.
   */
  keepsRejected = false;
  /** Whether this client may declare anything. */
  readonly creates: boolean;
  /** Whether another program declared the main queue. It is then never declared again. */
  #isForeign = false;
  #isStream = false;
  /** The queues that this client has declared, and not found missing since. */
  readonly #declared = new Set<string>();
  readonly #broker: Broker;
  readonly #layout: Layout;
  /** Number of declared delay levels; -1 until the main queue is declared. */
  #levels = -1;
  /** The number of delay levels that the last full count found on the broker, and the time of that count. */
  #found = { levels: 0, at: -Infinity };
  #declaring: { readonly level: number; readonly done: Promise<void> } | null = null;

  constructor(broker: Broker, layout: Layout, creates: boolean) {
    this.creates = creates;
    this.#broker = broker;
    this.#layout = layout;
  }

  has(levels: number): boolean {
    return this.#levels >= levels;
  }

  /** Makes the next `ensure` declare the queues again. Call it when a queue may have been deleted. */
  invalidate(): boolean {
    this.#levels = -1;
    return true;
  }

  unroutable({ routingKey, levels }: Route): QuorateError {
    const { main, dead } = this.#layout;
    if (levels === 0 && !this.#declared.has(routingKey)) return this.#missing(routingKey === dead ? dead : main);
    const problem = `RabbitMQ cannot route to ${this.#layout.describe(main)}`;
    const isRepairable = levels === 0 || this.#declared.has(this.#layout.delay(levels - 1));
    return (isRepairable ? unavailable : notFound)(
      `${problem}: check whether its queues or bindings are being deleted`,
    );
  }

  /**
   * Declares the main and dead-letter queues and then the first `levels` delay levels, lowest first, so that every
   * level has a complete route before it is used.
   */
  async ensure(levels = 0): Promise<void> {
    while (!this.has(levels)) {
      this.#declaring ??= { level: this.#levels, done: this.#declareNext().finally(() => (this.#declaring = null)) };
      const { level, done } = this.#declaring;
      // Another caller may need more levels than this one.
      await (level < levels ? done : done.catch(() => undefined));
    }
  }

  /** Like `ensure`, but refuses a stream, because a new consumer of a stream skips the messages that it holds. */
  async ensureConsumable(): Promise<void> {
    // An operator may have replaced the stream with a queue.
    if (this.#isStream) this.invalidate();
    await this.ensure();
    if (!this.#isStream) return;
    const problem = `${this.#layout.describe(this.#layout.main)} is a stream, so workers would skip its messages`;
    throw mismatch(`${problem}: read it with a stream client, or use another name`);
  }

  /** Declares the first `levels` delay levels again if one of their queues is missing. */
  async repairDelays(levels: number): Promise<void> {
    for (let level = 0; level < levels; level++) {
      if ((await this.count(this.#layout.delay(level))) !== null) continue;
      this.#warnDeleted(this.#layout.delay(level));
      this.invalidate();
      return await this.ensure(levels);
    }
  }

  /** Counts the messages without declaring any queue. A missing queue counts as empty. */
  async counts(): Promise<MessageCounts> {
    // Count the queues in the opposite direction to the message flow, so that no message is counted twice.
    const dead = (await this.#countIfPermitted(this.#layout.dead)) ?? 0;
    const ready = (await this.count(this.#layout.main)) ?? 0;
    return { ready, delayed: await this.#countDelayed(Infinity), dead };
  }

  /**
   * Counts ready and delayed messages, for polling. It checks for new delay levels only occasionally, because the
   * broker logs each missing queue.
   */
  async backlog(): Promise<number> {
    const { levels, at } = this.#found;
    const limit = performance.now() - at < REDISCOVER_MS ? Math.max(levels, this.#levels) : Infinity;
    return ((await this.count(this.#layout.main)) ?? 0) + (await this.#countDelayed(limit));
  }

  async consumerCount(): Promise<number> {
    return (await this.#run((channel) => channel.checkQueue(this.#layout.main))).consumerCount;
  }

  /** Returns a queue's message count, or null if the queue does not exist. */
  async count(queue: string): Promise<number | null> {
    try {
      return (await this.#run((channel) => channel.checkQueue(queue))).messageCount;
    } catch (error) {
      if (!isMissingQueue(error)) throw error;
      if (this.#declared.delete(queue)) this.#warnDeleted(queue);
      return null;
    }
  }

  /** Newer brokers refuse even a passive declaration without a permission on the queue. Returns undefined then. */
  async #countIfPermitted(queue: string): Promise<number | null | undefined> {
    try {
      return await this.count(queue);
    } catch (error) {
      if (replyCode(error) === ACCESS_REFUSED) return undefined;
      throw error;
    }
  }

  async #countDelayed(limit: number): Promise<number> {
    let delayed = 0;
    for (let level = 0; level < limit; level++) {
      const count = await this.#countIfPermitted(this.#layout.delay(level));
      if (count === null || count === undefined) {
        this.#found = { levels: level, at: performance.now() };
        break;
      }
      delayed += count;
    }
    return delayed;
  }

  async #declareNext(): Promise<void> {
    const level = this.#levels;
    await (level < 0 ? this.#declareMain() : this.#declareDelay(level));
    if (this.#levels === level) this.#levels++;
  }

  async #declareMain(): Promise<void> {
    const { main, dead } = this.#layout;
    const mayDeclare = this.creates && !this.#isForeign;
    if (!mayDeclare && (await this.#countIfPermitted(main)) === null) throw this.#missing(main);
    // A sender does not need the dead-letter queue, so a refusal is reported only when there is a dead letter.
    if (this.creates) this.#warnIfDifferent(dead, await this.#declare(dead, QUORUM, false));
    const found = mayDeclare ? await this.#declare(main, deadLetterTo("", dead), true) : undefined;
    this.keepsRejected = found?.is === "declared";
    this.#isForeign ||= found?.is === "different";
    this.#isStream = !this.keepsRejected && (await this.#probeForStream());
    if (found !== undefined) this.#warnIfDifferent(main, found);
  }

  /**
   * Returns whether the main queue is a stream. The probe is a subscription that is invalid for every type of queue,
   * with an error that depends on the type. It needs only the read permission.
   */
  async #probeForStream(): Promise<boolean> {
    const { main } = this.#layout;
    try {
      await this.#run((channel) =>
        channel.consume(main, () => undefined, { arguments: { "x-stream-offset": "next" } }),
      );
      return false;
    } catch (error) {
      if (isMissingQueue(error)) throw this.#missing(main);
      if (replyCode(error) !== PRECONDITION_FAILED && replyCode(error) !== ACCESS_REFUSED) throw error;
      return messageOf(error).includes("prefetch count is not set");
    }
  }

  async #declareDelay(level: number): Promise<void> {
    const name = this.#layout.delay(level);
    if (!this.creates) {
      if (typeof (await this.#countIfPermitted(name)) !== "number") throw this.#missing(name);
      return;
    }
    const lower = level === 0 ? null : this.#layout.delay(level - 1);
    const target = lower === null ? deadLetterTo("", this.#layout.main) : deadLetterTo(lower);
    const found = await this.#declare(name, { ...target, "x-message-ttl": TICK_MS * 2 ** level }, true);
    if (found.is === "different") {
      throw mismatch(`${this.#layout.describe(name)} exists with another value of ${found.argument}: delete it`);
    }
    if (found.is === "forbidden") return;
    await this.#run(async (channel) => {
      await channel.assertExchange(name, "topic", { durable: true });
      await channel.bindQueue(name, name, lower === null ? "#" : bindingKey(level, 1));
      if (lower === null) return;
      await channel.bindExchange(lower, name, bindingKey(level, 0));
      const byHeader = this.#layout.delayByHeader(level);
      await channel.assertExchange(byHeader, "headers", { durable: true });
      await channel.bindQueue(name, byHeader, "", { [levelHeader(level)]: "1" });
      await channel.bindExchange(lower, byHeader, "", { [levelHeader(level)]: "0" });
      await channel.bindExchange(byHeader, name, "#");
    });
  }

  /**
   * Declares a durable queue.
   * @param isNeeded whether to throw if the queue is missing and this user may not create it
   */
  async #declare(queue: string, settings: object, isNeeded: boolean): Promise<Declared> {
    // This warns if the queue was deleted.
    if (this.#declared.has(queue)) await this.#countIfPermitted(queue);
    try {
      await this.#run((channel) => channel.assertQueue(queue, { durable: true, arguments: settings }));
      this.#declared.add(queue);
      return { is: "declared" };
    } catch (error) {
      if (replyCode(error) === ACCESS_REFUSED) {
        if (isNeeded && (await this.#countIfPermitted(queue)) === null) throw error;
        return { is: "forbidden" };
      }
      const argument = /inequivalent arg '([^']+)'/.exec(messageOf(error))?.[1];
      if (replyCode(error) !== PRECONDITION_FAILED || argument === undefined) throw error;
      this.#declared.delete(queue);
      if (argument.startsWith("x-")) return { is: "different", argument };
      const found = `${this.#layout.describe(queue)} exists with another value of ${argument}`;
      throw mismatch(`${found} and can lose messages: delete it, or use another name`);
    }
  }

  #warnDeleted(queue: string): void {
    const remedy = "if an expires policy did that, exempt the queue from it";
    warnAbout(
      this.#broker.progress.clock,
      this.#layout.describe(queue),
      `was deleted, with any messages in it: ${remedy}`,
    );
  }

  #warnIfDifferent(queue: string, found: Declared): void {
    if (found.is !== "different") return;
    const effect = "it is used as it is, so its own type, TTL and limits apply";
    warnAbout(
      this.#broker.progress.clock,
      this.#layout.describe(queue),
      `exists with another value of ${found.argument}: ${effect}`,
    );
  }

  #missing(queue: string): QuorateError {
    let remedy = "declare it on the broker, or grant the configure permission";
    if (!this.creates) remedy = "declare it on the broker, or use a client without create: false";
    else if (this.#isForeign && queue === this.#layout.main)
      remedy = "another program created it, and must declare it again";
    return notFound(`${this.#layout.describe(queue)} does not exist: ${remedy}`);
  }

  async #run<T>(use: (channel: Channel) => Promise<T>): Promise<T> {
    return await (await this.#broker.connection()).request(use);
  }
}
