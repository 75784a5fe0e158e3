import { Socket } from "node:net";
import type { Channel, ChannelModel, ConfirmChannel } from "amqplib";
import type { OperationContext } from "../../client/context/operation-context.ts";
import { unavailable } from "../../client/drivers/errors.ts";
import type { Clock } from "../../environment.ts";
import { logOf } from "../../shared/arguments/warning.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import { failedPrecondition, isMissingQueue, NOT_FOUND, replyCode } from "./errors.ts";
import { exposeEncodedProperties } from "./wire.ts";

interface Failover {
  /** How long the node may leave work undone. */
  readonly afterMs: number;
  /** Sends the client's new work to another host. */
  leave(): void;
}

/** One AMQP connection. `Broker` replaces it once it has closed or is retired. */
export class Connection {
  readonly address: string;
  /** Null if the URL has no other host. */
  failover: Failover | null = null;
  /** A retired connection gets no new work, and is closed when it has no users. */
  isRetired = false;
  /** The number of requests, subscriptions and publishing channels that need this connection. */
  users = 0;
  readonly #openedAt = nodeClock.now();
  /**
   * The reason of the resource alarm for which the broker has stopped reading from this connection, or null if it is
   * not blocked.
   */
  blocked: string | null = null;
  /** Called when `blocked` changes, and with null when the connection closes. */
  onBlocked: ((reason: string | null) => void) | undefined;
  readonly #model: ChannelModel;
  readonly #socket: AbortController;

  /** @param socket aborting this controller destroys the socket */
  constructor(model: ChannelModel, socket: AbortController, address: string, clock: Clock) {
    this.address = address;
    this.#model = model;
    this.#socket = socket;
    coalesceWrites(model);
    exposeEncodedProperties(model);
    // Destroy the socket, because amqplib only half-closes it, and it would stay open if the broker is silent.
    model.on("error", () => this.destroy());
    model.on("close", () => this.destroy());
    model.on("blocked", (reason: string) => {
      this.blocked = reason;
      this.onBlocked?.(reason);
      logOf(clock).warnOnce(
        `RabbitMQ is blocking publishers (${reason}): sends wait until the alarm clears`,
        "QUORATE_RABBITMQ",
      );
    });
    model.on("unblocked", () => {
      this.blocked = null;
      this.onBlocked?.(null);
    });
  }

  get isOpen(): boolean {
    return !this.#socket.signal.aborted;
  }

  /**
   * Opens a channel. Its `error` events are ignored, because an error also rejects the pending request and is followed
   * by `close`.
   */
  async channel(): Promise<Channel> {
    return (await this.guard(this.#model.createChannel(), closeChannel)).on("error", () => undefined);
  }

  confirmChannel(): Promise<ConfirmChannel> {
    return this.guard(this.#model.createConfirmChannel(), closeChannel);
  }

  /**
   * Awaits a response. If the node is silent and there is another host, leaves the node and throws `UNAVAILABLE`.
   * @param discard receives a response that arrives after that
   */
  async guard<T>(response: Promise<T>, discard?: (late: T) => unknown): Promise<T> {
    const { failover } = this;
    if (failover === null) return await response;
    const { promise, resolve, reject } = Promise.withResolvers<T>();
    const timer = nodeClock.after(failover.afterMs, () => {
      if (this.blocked !== null) return;
      failover.leave();
      response.then(discard).catch(() => undefined);
      reject(unavailable(`no response from ${this.address} in ${failover.afterMs} ms: check that node`));
    });
    response.then(resolve, reject);
    this.users++;
    try {
      return await promise;
    } catch (error) {
      if (replyCode(error) === NOT_FOUND && !isMissingQueue(error)) this.refused();
      throw error;
    } finally {
      this.users--;
      timer.cancel();
    }
  }

  /** Leaves a node whose refusal may mean that it cannot reach a queue. Every node may refuse, so the rate is limited. */
  refused(): void {
    if (this.failover !== null && nodeClock.now() - this.#openedAt >= this.failover.afterMs) this.failover.leave();
  }

  /** Like `withChannel`, for short requests that can be repeated on another node. */
  request<T>(use: (channel: Channel) => Promise<T>): Promise<T> {
    return this.guard(this.withChannel(use));
  }

  /** Runs requests on a channel of their own, because the broker closes the channel of a request that fails. */
  async withChannel<T>(use: (channel: Channel) => Promise<T>): Promise<T> {
    const channel = await this.channel();
    try {
      return await use(channel);
    } finally {
      await closeChannel(channel);
    }
  }

  /** Replaces the connection's token. If the broker refuses it, the connection closes and this never settles. */
  async updateSecret(secret: string): Promise<void> {
    if (typeof this.#model.updateSecret !== "function") {
      throw failedPrecondition("this amqplib cannot renew a token: run npm install amqplib@latest");
    }
    await this.#model.updateSecret(Buffer.from(secret), "renewed");
  }

  async close(ctx: OperationContext): Promise<void> {
    if (this.isOpen) await ctx.race(this.#model.close()).catch(() => undefined);
    this.destroy();
  }

  destroy(): void {
    this.#socket.abort();
    this.onBlocked?.(null);
  }
}

/**
 * Closes a channel, and never fails. Older versions of amqplib leave `close()` pending if the connection is lost
 * meanwhile.
 */
export function closeChannel(channel: Channel): Promise<void> {
  return new Promise((resolve) => {
    channel.once("close", resolve);
    channel.close().catch(() => resolve());
  });
}

/**
 * Corks the socket, so that a burst of writes needs one system call. amqplib would otherwise make one for every message
 * and acknowledgement.
 */
function coalesceWrites({ connection }: ChannelModel): void {
  // The socket is not part of amqplib's documented API.
  const socket = "stream" in connection ? connection.stream : undefined;
  if (!(socket instanceof Socket)) return;
  const write = socket.write.bind(socket);
  socket.write = (...args: unknown[]): boolean => {
    if (socket.writableCorked === 0) {
      socket.cork();
      process.nextTick(() => socket.uncork());
    }
    return write(...(args as Parameters<typeof write>));
  };
}
