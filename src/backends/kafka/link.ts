import type { API, Connection, ConnectionOptions } from "@platformatic/kafka";
import { type Encryption, expectServer } from "../../client/connection/grpc/tls.ts";
import { hasCode } from "../../client/context/operation-context.ts";
import { unavailable } from "../../client/drivers/errors.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import { fromConnection } from "./errors.ts";
import type { Peer } from "./peer.ts";
import { type Credentials, saslOptions } from "./sasl.ts";
import { Versions } from "./versions.ts";

export interface Broker {
  readonly host: string;
  readonly port: number;
}

export interface LinkOptions extends ConnectionOptions {
  readonly connectTimeout: number;
  readonly credentials: Credentials | null;
  readonly encryption?: Encryption;
}

/** Load balancers drop idle connections without notice, Azure's after 240 s, so the client closes them first. */
const MAX_IDLE_MS = 180_000;
/** The part of a SASL session's lifetime after which the next request logs in again (KIP-368). */
const SESSION_FRACTION = 0.8;
/** The token function's part of the connect timeout. It is below 1, so that the error names the function. */
const TOKEN_FRACTION = 0.9;

export function addressOf({ host, port }: Broker): string {
  return `${host}:${port}`;
}

/** One connection to a broker, with its login and protocol versions. It closes at its first failure. */
export class Link {
  readonly #peer: Peer;
  readonly #address: string;
  readonly #connection: Connection;
  #ready: Promise<Versions>;
  #reauthenticateAt = Infinity;
  #isClosed = false;
  #isRenewalRefused = false;

  constructor(peer: Peer, broker: Broker, { credentials, encryption, ...options }: LinkOptions) {
    this.#peer = peer;
    this.#address = addressOf(broker);
    const onSession = (lifetimeMs: number): void => {
      if (lifetimeMs > 0) this.#reauthenticateAt = nodeClock.now() + lifetimeMs * SESSION_FRACTION;
    };
    const tokenTimeoutMs = Math.ceil(options.connectTimeout * TOKEN_FRACTION);
    this.#connection = new peer.Connection("quorate", {
      ...options,
      ...(encryption && {
        tls: {
          secureContext: encryption.context,
          rejectUnauthorized: !encryption.insecureSkipVerify,
          ...expectServer(encryption.serverName ?? broker.host),
        },
        // Otherwise version 2.12 of the peer sends an IP address as the name, which Node refuses.
        tlsServerName: false,
      }),
      connectionsMaxIdle: MAX_IDLE_MS,
      ...(credentials && { sasl: saslOptions(peer, credentials, tokenTimeoutMs, onSession) }),
    });
    const close = (): void => this.close();
    // Deferred, so that pending requests see the cause before they see the closed socket.
    this.#connection.on("error", () => queueMicrotask(close));
    this.#connection.on("close", close).on("idle", close);
    this.#ready = this.#open(broker);
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** Whether a repeated login failed. A new connection may accept it, because an open one cannot change its principal. */
  get isRenewalRefused(): boolean {
    return this.#isRenewalRefused;
  }

  /** Resolves when the connection is open and its login is current. */
  ready(): Promise<Versions> {
    if (nodeClock.now() >= this.#reauthenticateAt) {
      this.#reauthenticateAt = Infinity;
      this.#ready = this.#reauthenticate(this.#ready);
    }
    return this.#ready;
  }

  /**
   * Sends a request in the given version. Resolves even if the response contains error codes, because they apply to
   * individual partitions.
   */
  async send<Args extends unknown[], Response>(api: API<Args, Response>, ...args: NoInfer<Args>): Promise<Response> {
    try {
      return await api.async(this.#connection, ...args);
    } catch (error) {
      if (error instanceof this.#peer.ResponseError) return error["response"] as Response;
      throw this.#fail(this.#connection.socket.errored ?? error);
    }
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#connection.close(() => undefined);
    // close() alone would wait for an unresponsive broker to accept the buffered data.
    this.#connection.socket.destroy();
  }

  async #open({ host, port }: Broker): Promise<Versions> {
    await Promise.resolve(this.#connection.connect(host, port)).catch((error: unknown) => {
      throw this.#fail(error);
    });
    // An idle socket must not keep the process alive. While a request is pending, its timer does that.
    this.#connection.socket.unref();
    // Every broker accepts version 0. The versions are read per connection, because a restart may change them.
    const { errorCode, apiKeys } = await this.send(this.#peer.apiVersionsV0.api, "", "");
    if (errorCode === 0) return new Versions(this.#peer, this.#address, apiKeys);
    this.close();
    throw unavailable(`${this.#address}: the broker did not list its protocol versions (error code ${errorCode})`);
  }

  async #reauthenticate(opened: Promise<Versions>): Promise<Versions> {
    const versions = await opened;
    if (this.#isClosed) throw unavailable(`the connection to ${this.#address} was closed`);
    const loggedIn = Promise.resolve(this.#connection.ready());
    this.#connection.reauthenticate();
    await loggedIn.catch((error: unknown) => {
      const failure = this.#fail(error);
      this.#isRenewalRefused = hasCode(failure, "AUTH_FAILED");
      throw failure;
    });
    return versions;
  }

  #fail(error: unknown): Error {
    this.close();
    return fromConnection(error, this.#address);
  }
}
