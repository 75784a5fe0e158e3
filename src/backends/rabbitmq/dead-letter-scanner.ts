/**
 * Scans a dead-letter queue. AMQP cannot browse a queue, so a scan takes messages without acknowledging them and then
 * requeues them; a crash loses none. The messages are invisible during a scan, so only one scan may run at a time.
 * Across clients, an exclusive queue serves as the lock.
 */
import type { Channel, Message } from "amqplib";
import type { OperationContext } from "../../client/context/operation-context.ts";
import { single } from "./batch.ts";
import type { Connection } from "./connection.ts";
import { ACCESS_REFUSED, replyCode, requestError, warnAbout } from "./errors.ts";
import type { QueueParts } from "./parts.ts";
import { deliveryCountOf, letterOf } from "./properties.ts";

const RETURN_POLL_MS = 10;
/** Limits how often a scan polls for the requeued messages to reappear, because another AMQP consumer may take them. */
const RETURN_POLLS = 300;
/** How much of what a scan requeues is kept in memory until it has reappeared. */
const BACKUP_BYTES = 64 * 2 ** 20;
const LETTER_BYTES = 1_024;

/**
 * What a visitor tells the scan to do. "remove" and "removeAndContinue" delete the visited message. "stop" and "remove" end
 * the scan.
 */
type ScanAction = "next" | "stop" | "remove" | "removeAndContinue";
type Visitor = (raw: Message) => ScanAction | Promise<ScanAction>;

export class DeadLetterScanner {
  readonly description: string;
  readonly #queue: QueueParts;

  constructor(queue: QueueParts, description: string) {
    this.#queue = queue;
    this.description = description;
  }

  /** Calls `visit` for each dead letter. Returns true if the visitor ended the scan. */
  scan(ctx: OperationContext, visit: Visitor): Promise<boolean> {
    const { broker, layout } = this.#queue;
    const scanning = (broker.scans.get(layout.dead) ?? Promise.resolve()).then(() => this.#scanLocked(ctx, visit));
    broker.scans.set(
      layout.dead,
      scanning.catch(() => undefined),
    );
    return ctx.race(scanning);
  }

  async #scanLocked(ctx: OperationContext, visit: Visitor): Promise<boolean> {
    const { broker, layout, topology } = this.#queue;
    const { dead, lock } = layout;
    if ((await broker.request(this.description, ctx, () => topology.count(dead))) === null) return false;
    let locking: Promise<Connection | null> | undefined;
    try {
      const owner = await broker.request(this.description, ctx, () => (locking = this.#lock()));
      const connection = owner ?? (await broker.connection());
      connection.users++;
      return await connection
        .withChannel((channel) => this.#read(channel, ctx, visit))
        .finally(() => connection.users--);
    } catch (error) {
      throw requestError(this.description, error);
    } finally {
      // This also releases a lock that is granted after the caller gave up. If the connection is lost, the broker
      // releases it.
      await locking?.then((owner) => owner?.request((channel) => channel.deleteQueue(lock))).catch(() => undefined);
    }
  }

  /** Returns the connection that holds the lock, or null if this client may not declare the lock's queue. */
  async #lock(): Promise<Connection | null> {
    const { broker, layout, topology } = this.#queue;
    if (!topology.creates) return null;
    const connection = await broker.connection();
    const options = { exclusive: true, durable: false, arguments: { "x-queue-type": "classic" } };
    try {
      const locking = connection.withChannel((channel) => channel.assertQueue(layout.lock, options));
      await connection.guard(locking, () => connection.request((channel) => channel.deleteQueue(layout.lock)));
      return connection;
    } catch (error) {
      if (replyCode(error) === ACCESS_REFUSED) return null;
      throw error;
    }
  }

  async #read(channel: Channel, ctx: OperationContext, visit: Visitor): Promise<boolean> {
    const { dead } = this.#queue.layout;
    const requeued: Message[] = [];
    let requeuedBytes = 0;
    let left = 0;
    try {
      const total = (await ctx.race(channel.checkQueue(dead))).messageCount;
      left = total;
      for (let read = 0; read < total; read++) {
        const raw = await ctx.race(channel.get(dead));
        if (raw === false) break;
        let action: ScanAction = "stop";
        try {
          action = await visit(raw);
        } finally {
          if (action === "remove" || action === "removeAndContinue") {
            channel.ack(raw);
            left--;
          } else if ((requeuedBytes += LETTER_BYTES + raw.content.length) <= BACKUP_BYTES) requeued.push(raw);
        }
        if (action === "stop" || action === "remove") return true;
      }
      return false;
    } finally {
      // This ignores the caller's timeout, because `requeued` may hold the last copies.
      await this.#requeue(channel, left, requeued);
    }
  }

  /**
   * Requeues the letters and waits for them to reappear. That counts as a delivery, so a `delivery-limit` policy deletes
   * those that were scanned most often, which are the first. They are then published again.
   */
  async #requeue(channel: Channel, expected: number, requeued: readonly Message[]): Promise<void> {
    const { broker, layout, copies, publisherOf } = this.#queue;
    using ctx = broker.context(this.description);
    channel.nackAll(true);
    let found = await ctx.race(channel.checkQueue(layout.dead));
    for (let poll = 0; poll < RETURN_POLLS && found.messageCount < expected; poll++) {
      await ctx.sleep(RETURN_POLL_MS);
      found = await ctx.race(channel.checkQueue(layout.dead));
    }
    const missing = expected - found.messageCount;
    if (missing <= 0 || found.consumerCount > 0 || requeued.length === 0) return;
    const problem = "shrank while it was read. Unless another client did that, a policy is deleting dead letters";
    warnAbout(
      this.#queue.broker.progress.clock,
      layout.describe(layout.dead),
      `${problem}: exempt quorate.* queues from delivery-limit and message-ttl`,
    );
    // A delivery limit takes all letters above some count, and no others. Any other loss may have been intended.
    const [last, next] = [requeued[missing - 1], requeued[missing]];
    if (last === undefined || deliveryCountOf(last) <= (next === undefined ? 0 : deliveryCountOf(next))) return;
    const restoring = requeued.slice(0, missing).map((raw) => {
      const { attempts, reason, at } = letterOf(raw);
      const properties = copies.of(raw, { attempts, reason, deadAt: at });
      return publisherOf(layout.toDead).publish(single(layout.toDead, raw.content, properties), ctx);
    });
    await Promise.all(restoring);
  }
}
