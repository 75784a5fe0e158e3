import type { API, Connection, ConnectionOptions } from "@platformatic/kafka";
import { unavailable } from "../../drivers/errors.ts";
import { fromConnection } from "./errors.ts";
import type { Peer } from "./peer.ts";

export interface Broker {
  readonly host: string;
  readonly port: number;
}

export function addressOf({ host, port }: Broker): string {
  return `${host}:${port}`;
}

/**
 * Keeps one connection per broker, opened on demand. A broker serves a connection's requests one at a time, so requests
 * that block (fetch, join, produce) need their own instance of this class.
 */
export class Connections implements Disposable {
  readonly #peer: Peer;
  readonly #options: ConnectionOptions;
  readonly #open = new Map<string, { readonly connection: Connection; readonly ready: Promise<Connection> }>();
  #closed = false;

  constructor(peer: Peer, options: ConnectionOptions) {
    this.#peer = peer;
    this.#options = options;
  }

  async connect(broker: Broker): Promise<Connection> {
    const address = addressOf(broker);
    if (this.#closed) throw unavailable(`the connection to ${address} was closed`);
    const known = this.#open.get(address);
    if (known !== undefined) return await known.ready;
    const connection = new this.#peer.Connection("quorate", this.#options);
    const discard = (): void => this.#discard(address, connection);
    // Deferred, so that pending requests see the cause before they see the closed socket.
    connection.on("error", () => queueMicrotask(discard)).on("close", discard);
    const ready = Promise.resolve(connection.connect(broker.host, broker.port)).then(
      () => {
        // An idle socket must not keep the process alive. While a request is pending, its timer does that.
        connection.socket.unref();
        return connection;
      },
      (error: unknown) => {
        discard();
        throw fromConnection(error, address);
      },
    );
    this.#open.set(address, { connection, ready });
    return await ready;
  }

  /**
   * Sends a request. Resolves even if the response contains error codes, because they apply to individual partitions.
   */
  async send<Args extends unknown[], Response>(
    broker: Broker,
    api: API<Args, Response>,
    ...args: NoInfer<Args>
  ): Promise<Response> {
    const connection = await this.connect(broker);
    try {
      return await api.async(connection, ...args);
    } catch (error) {
      if (error instanceof this.#peer.ResponseError) return error["response"] as Response;
      this.#discard(addressOf(broker), connection);
      throw fromConnection(connection.socket.errored ?? error, addressOf(broker));
    }
  }

  [Symbol.dispose](): void {
    this.#closed = true;
    for (const [address, { connection }] of this.#open) this.#discard(address, connection);
  }

  #discard(address: string, connection: Connection): void {
    if (this.#open.get(address)?.connection !== connection) return;
    this.#open.delete(address);
    connection.close(() => undefined);
    // close() alone would wait for an unresponsive broker to accept the buffered data.
    connection.socket.destroy();
  }
}
