/**
 * Scans a dead-letter queue. AMQP cannot browse a queue, so a scan takes messages without acknowledging them and then
 * requeues them; a crash loses none. The messages are invisible during a scan, so only one scan may run at a time.
 * Across clients, an exclusive queue serves as the lock.
 */
import type { Channel, Message } from "amqplib";
import type { OperationContext } from "../../context/operation-context.ts";
import type { Broker } from "./broker.ts";
import { type Connection, closeChannel } from "./connection.ts";
import { requestError } from "./errors.ts";
import type { Layout } from "./layout.ts";
import type { Topology } from "./topology.ts";

const RETURN_POLL_MS = 10;
/** Limits how often a scan polls for the requeued messages to reappear, because another AMQP consumer may take them. */
const RETURN_POLLS = 300;

/**
 * What a visitor tells the scan to do. "remove" and "removeAndContinue" delete the visited message. "stop" and "remove" end
 * the scan.
 */
type ScanAction = "next" | "stop" | "remove" | "removeAndContinue";
type Visitor = (raw: Message) => ScanAction | Promise<ScanAction>;

export class DeadLetterScanner {
  readonly description: string;
  readonly #broker: Broker;
  readonly #layout: Layout;
  readonly #topology: Topology;
  #previous: Promise<unknown> = Promise.resolve();

  constructor(broker: Broker, layout: Layout, topology: Topology, description: string) {
    this.#broker = broker;
    this.#layout = layout;
    this.#topology = topology;
    this.description = description;
  }

  /** Calls `visit` for each dead letter. Returns true if the visitor ended the scan. */
  scan(ctx: OperationContext, visit: Visitor): Promise<boolean> {
    const scanning = this.#previous.then(() => this.#scanLocked(ctx, visit));
    this.#previous = scanning.catch(() => undefined);
    return ctx.race(scanning);
  }

  async #scanLocked(ctx: OperationContext, visit: Visitor): Promise<boolean> {
    const { dead, lock } = this.#layout;
    if ((await this.#broker.request(this.description, ctx, () => this.#topology.count(dead))) === null) return false;
    let locking: Promise<Connection> | undefined;
    try {
      const connection = await this.#broker.request(this.description, ctx, () => (locking = this.#lock()));
      return await this.#read(await connection.channel(), ctx, visit);
    } catch (error) {
      throw requestError(this.description, error);
    } finally {
      // This also releases a lock that is granted after the caller gave up. If the connection is lost, the broker
      // releases it.
      await locking?.then((owner) => owner.withChannel((channel) => channel.deleteQueue(lock))).catch(() => undefined);
    }
  }

  async #lock(): Promise<Connection> {
    const connection = await this.#broker.connection();
    const options = { exclusive: true, durable: false, arguments: { "x-queue-type": "classic" } };
    await connection.withChannel((channel) => channel.assertQueue(this.#layout.lock, options));
    return connection;
  }

  async #read(channel: Channel, ctx: OperationContext, visit: Visitor): Promise<boolean> {
    const { dead } = this.#layout;
    const count = async (): Promise<number> => (await ctx.race(channel.checkQueue(dead))).messageCount;
    try {
      const total = await count();
      let left = total;
      let hasEnded = false;
      for (let read = 0; read < total && !hasEnded; read++) {
        const raw = await ctx.race(channel.get(dead));
        if (raw === false) break;
        const action = await visit(raw);
        hasEnded = action === "stop" || action === "remove";
        if (action === "next" || action === "stop") continue;
        channel.ack(raw);
        left--;
      }
      channel.nackAll(true);
      for (let poll = 0; poll < RETURN_POLLS && (await count()) < left; poll++) await ctx.sleep(RETURN_POLL_MS);
      return hasEnded;
    } finally {
      await closeChannel(channel);
    }
  }
}
