/** Declares and counts the broker's queues behind one Quorate queue. */
import type { Channel } from "amqplib";
import { warnOnce } from "../../../shared/arguments/warning.ts";
import { messageOf } from "../../context/error-message.ts";
import { mismatch } from "../../work/errors.ts";
import type { MessageCounts } from "../../work/interfaces.ts";
import type { Broker } from "./broker.ts";
import { ACCESS_REFUSED, NOT_FOUND, PRECONDITION_FAILED, replyCode } from "./errors.ts";
import { bindingKey, type Layout, TICK_MS } from "./layout.ts";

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

export class Topology {
  /**
   * Whether the main queue is known to have Quorate's arguments, so that the broker dead-letters the messages that a
   * consumer rejects.
   */
  keepsRejected = false;
  readonly #broker: Broker;
  readonly #layout: Layout;
  /** Number of declared delay levels; -1 until the main queue is declared. */
  #levels = -1;
  /** The number of delay levels that the last full count found on the broker, and the time of that count. */
  #found = { levels: 0, at: -Infinity };
  #declaring: Promise<void> | null = null;

  constructor(broker: Broker, layout: Layout) {
    this.#broker = broker;
    this.#layout = layout;
  }

  has(levels: number): boolean {
    return this.#levels >= levels;
  }

  /** Makes the next `ensure` declare the queues again. Call it when a queue may have been deleted. */
  invalidate(): void {
    this.#levels = -1;
  }

  /**
   * Declares the main and dead-letter queues and then the first `levels` delay levels, lowest first, so that every
   * level has a complete route before it is used.
   */
  async ensure(levels = 0): Promise<void> {
    while (!this.has(levels)) {
      this.#declaring ??= this.#declareNext().finally(() => {
        this.#declaring = null;
      });
      await this.#declaring;
    }
  }

  /** Counts the messages without declaring any queue. A missing queue counts as empty. */
  async counts(): Promise<MessageCounts> {
    // Count the queues in the opposite direction to the message flow, so that no message is counted twice.
    const dead = (await this.count(this.#layout.dead)) ?? 0;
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

  /** Returns a queue's message count, or null if the queue does not exist. */
  async count(queue: string): Promise<number | null> {
    try {
      return (await this.#run((channel) => channel.checkQueue(queue))).messageCount;
    } catch (error) {
      // Check the error text too, because the broker also returns NOT_FOUND for a queue whose node is down.
      if (replyCode(error) === NOT_FOUND && messageOf(error).includes("no queue")) return null;
      throw error;
    }
  }

  async #countDelayed(limit: number): Promise<number> {
    let delayed = 0;
    for (let level = 0; level < limit; level++) {
      const count = await this.count(this.#layout.delay(level));
      if (count === null) {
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
    await this.#declare(dead, QUORUM);
    try {
      this.keepsRejected = await this.#declare(main, deadLetterTo("", dead));
    } catch (error) {
      const argument = /inequivalent arg '([^']+)'/.exec(messageOf(error))?.[1];
      if (replyCode(error) !== PRECONDITION_FAILED || argument === undefined) throw error;
      this.keepsRejected = false;
      const found = `the RabbitMQ queue ${JSON.stringify(main)} exists with another value of ${argument}`;
      if (!argument.startsWith("x-")) throw mismatch(`${found} and can lose messages: delete it, or use another name`);
      warnOnce(`${found}: it is used as it is, so its own type, TTL and limits apply`, "QUORATE_RABBITMQ");
    }
  }

  async #declareDelay(level: number): Promise<void> {
    const name = this.#layout.delay(level);
    const lower = level === 0 ? null : this.#layout.delay(level - 1);
    const target = lower === null ? deadLetterTo("", this.#layout.main) : deadLetterTo(lower);
    if (!(await this.#declare(name, { ...target, "x-message-ttl": TICK_MS * 2 ** level }))) return;
    await this.#run(async (channel) => {
      await channel.assertExchange(name, "topic", { durable: true });
      await channel.bindQueue(name, name, bindingKey(level, 1));
      if (lower !== null) await channel.bindExchange(lower, name, bindingKey(level, 0));
    });
  }

  /** Declares a durable queue. Returns false if the queue exists and this user may not configure it. */
  async #declare(queue: string, settings: object): Promise<boolean> {
    try {
      await this.#run((channel) => channel.assertQueue(queue, { durable: true, arguments: settings }));
      return true;
    } catch (error) {
      if (replyCode(error) === ACCESS_REFUSED && (await this.count(queue)) !== null) return false;
      throw error;
    }
  }

  async #run<T>(use: (channel: Channel) => Promise<T>): Promise<T> {
    return await (await this.#broker.connection()).withChannel(use);
  }
}
