/**
 * The names and routes of a queue on the broker. This is a stored format: see docs/internals/brokers.md.
 *
 * RabbitMQ expires only the head of a queue, so all messages of a delay queue must have the same TTL. Level k holds
 * messages for 2^k ticks. The routing key is the delay in binary, and a message visits the level of each set bit:
 *
 *     exchange k ──bit k is 1──▶ queue k ──expired──▶ exchange k-1  ...  queue 0 ──expired──▶ main queue
 *          └───────bit k is 0─────────────────────────────▲
 *
 * A policy's `dead-letter-routing-key` replaces the routing key when a message expires, so the bits are also sent as
 * headers. Each exchange passes every message to a headers exchange with the same two routes.
 *
 * Bit 0 is always set, so the main queue needs no binding and can be deleted and recreated.
 */
import { createHash } from "node:crypto";
import { badValue } from "../../shared/arguments/check.ts";

export const TICK_MS = 100;
/** The maximum delay: ten years, which is also RabbitMQ's largest TTL. */
const MAX_DELAY_MS = 315_360_000_000;
/**
 * The longest queue name that is used without hashing. AMQP allows 255 bytes, which must include Quorate's prefixes.
 */
const MAX_NAME_BYTES = 200;

export interface Route {
  readonly exchange: string;
  readonly routingKey: string;
  /** Number of delay levels that must exist. */
  readonly levels: number;
  /** The headers that route a delayed message. */
  readonly headers?: Readonly<Record<string, string>>;
}

export class Layout {
  readonly main: string;
  readonly dead: string;
  readonly lock: string;
  readonly toMain: Route;
  readonly toDead: Route;

  constructor(name: string) {
    // RabbitMQ reserves "amq.", and strips line breaks from names.
    const isOrdinary = Buffer.byteLength(name) <= MAX_NAME_BYTES && !/^(?:amq|quorate)\.|\p{Cc}/u.test(name);
    this.main = isOrdinary ? name : `quorate.hashed.${createHash("sha256").update(name).digest("hex")}`;
    this.dead = `quorate.dead.${this.main}`;
    this.lock = `quorate.lock.${this.main}`;
    this.toMain = { exchange: "", routingKey: this.main, levels: 0 };
    this.toDead = { exchange: "", routingKey: this.dead, levels: 0 };
  }

  /** The name of both the queue and the exchange of a delay level. */
  delay(level: number): string {
    return `quorate.delay.${level}.${this.main}`;
  }

  /** The name of the headers exchange of a delay level above 0. */
  delayByHeader(level: number): string {
    return `quorate.delay.headers.${level}.${this.main}`;
  }

  /** Identifies one of the broker's queues in messages. */
  describe(queue: string): string {
    return `the RabbitMQ queue ${JSON.stringify(queue)}`;
  }

  route(call: string, delayMs = 0): Route {
    if (delayMs === 0) return this.toMain;
    if (delayMs > MAX_DELAY_MS) {
      throw badValue(delayMs, call, "delayMs", `give at most ${MAX_DELAY_MS} (10 years) on RabbitMQ`);
    }
    const ticks = BigInt(Math.ceil(delayMs / TICK_MS)) | 1n;
    const bits = ticks.toString(2).split("").reverse();
    const headers = Object.fromEntries(bits.map((bit, level) => [levelHeader(level), bit]));
    return { exchange: this.delay(bits.length - 1), routingKey: bits.join("."), levels: bits.length, headers };
  }
}

export function levelHeader(level: number): string {
  return `quorate-level-${level}`;
}

export function bindingKey(level: number, bit: 0 | 1): string {
  return `${"*.".repeat(level)}${bit}.#`;
}
