import { type Caller, WithdrawnError } from "../../../client/context/caller.ts";
import type { EndSignal } from "../../../client/context/operation-context.ts";
import type { QuorateError } from "../../../errors.ts";
import type { Reply } from "./connection.ts";
import { errorFromReply, notConnected, outcomeUnknown, reasonOf, replyOf, ServerSilentError } from "./errors.ts";

/**
 * Response timeouts are counted in timer ticks of this length, so that a stall of this process is not mistaken for an
 * unresponsive server.
 */
const TICK_MS = 500;
const RESPONSE_TICKS = 6;
const CONNECT_TICKS = 20;

export interface TransportEvents {
  readonly onFailure: (cause: unknown) => void;
  readonly onMessage: (channel: string, message: string) => void;
}

/** A library's client, configured never to send a command twice. */
export interface Transport {
  connect(events: TransportEvents): Promise<void>;
  /** Sends a command. A cluster client routes it by `key`. */
  send(command: string[], key?: string): Promise<unknown>;
  subscribe(channel: string): Promise<unknown>;
  unsubscribe(channel: string): Promise<unknown>;
  destroy(): void;
}

type Reject = (error: QuorateError) => void;

/**
 * One connection, which ends at its first failure and is then replaced. It reports whether a failed command was sent,
 * and detects a half-open connection with one timer instead of one per command. A silent server may only be slow, so
 * the socket stays open for as long as a renewal can use a late response.
 */
export class Link {
  /** Names the server in error messages, such as `Redis at host:port`. */
  readonly server: string;
  /** Digests of the scripts whose source was sent on this link. */
  readonly scripts: Set<string> = new Set();
  /** Resolves when the socket has been closed. */
  readonly ended: Promise<void>;
  onMessage: TransportEvents["onMessage"] | undefined;
  /** Whether to close the link once no command is pending. */
  closesWhenIdle = false;
  readonly #transport: Transport;
  readonly #pending = new Set<Reject>();
  /** The pending commands to which the response timeout does not apply yet. */
  readonly #exempt = new Set<Reject>();
  readonly #watchdog: NodeJS.Timeout;
  /** Commands that are waiting for the handshake, or null once it has completed. */
  #unsent: (() => void)[] | null = [];
  #failure: QuorateError | null = null;
  #destroyed = false;
  #silentTicks = 0;
  #onEnd: (() => void) | undefined;

  constructor(server: string, transport: Transport) {
    this.server = server;
    this.#transport = transport;
    this.ended = new Promise((resolve) => {
      this.#onEnd = resolve;
    });
    this.#watchdog = setInterval(() => this.#tick(), TICK_MS).unref();
    const onFailure = (cause: unknown): void => this.close(cause);
    transport
      .connect({ onFailure, onMessage: (channel, message) => this.onMessage?.(channel, message) })
      .then(() => this.#connected())
      .catch(onFailure);
  }

  get isOpen(): boolean {
    return this.#failure === null;
  }

  /** @param until waits for the response until this ends, even if that is after the response timeout */
  send(command: string[], key?: string, until?: EndSignal, caller?: Caller): Promise<Reply> {
    return this.#request(() => this.#transport.send(command, key), until, caller);
  }

  /** Sends a command that has no side effects. A lost response is reported as a failure to connect. */
  async read(...command: string[]): Promise<Reply> {
    try {
      return await this.send(command);
    } catch (error) {
      throw this.#failure ?? error;
    }
  }

  subscribe(channel: string): Promise<unknown> {
    return this.#request(() => this.#transport.subscribe(channel));
  }

  unsubscribe(channel: string): Promise<unknown> {
    return this.#request(() => this.#transport.unsubscribe(channel));
  }

  close(cause: unknown = "the client closed the connection"): void {
    this.#exempt.clear();
    this.#fail(cause);
  }

  /** Stops accepting commands, and rejects those that are not exempt. Closes the socket if none remains. */
  #fail(cause: unknown): void {
    if (this.#destroyed) return;
    this.#failure ??= notConnected(this.server, cause);
    const error = this.#unsent === null ? outcomeUnknown(this.server, reasonOf(cause)) : this.#failure;
    for (const reject of this.#pending) {
      if (this.#exempt.has(reject)) continue;
      this.#pending.delete(reject);
      reject(error);
    }
    if (this.#pending.size > 0) return;
    this.#destroyed = true;
    clearInterval(this.#watchdog);
    // Destroy the transport immediately. After reporting an error, a node-redis 4 cluster would otherwise open a socket
    // that cannot be closed.
    this.#transport.destroy();
    this.#onEnd?.();
  }

  #connected(): void {
    if (this.#destroyed) {
      this.#transport.destroy();
      return;
    }
    const unsent = this.#unsent ?? [];
    this.#unsent = null;
    this.#silentTicks = 0;
    for (const send of unsent) send();
  }

  #request(start: () => Promise<unknown>, until?: EndSignal, caller?: Caller): Promise<Reply> {
    if (this.#failure !== null) return Promise.reject(this.#failure);
    return new Promise((resolve, reject) => {
      const send = (): void => {
        if (caller?.hasGivenUp === true) {
          this.#pending.delete(reject);
          return reject(new WithdrawnError());
        }
        start().then(
          (reply) => {
            this.#responded(reject);
            resolve(reply as Reply);
          },
          (error: unknown) => {
            const reply = replyOf(error);
            if (reply === null) return this.close(error);
            this.#responded(reject);
            reject(errorFromReply(this.server, reply));
          },
        );
      };
      this.#pending.add(reject);
      if (until !== undefined) {
        this.#exempt.add(reject);
        until.onEnd(() => this.#exempt.delete(reject));
      }
      if (this.#unsent === null) send();
      // A command that was rejected as not sent must stay unsent.
      else
        this.#unsent.push(() => {
          if (this.#pending.has(reject)) send();
        });
    });
  }

  #responded(request: Reject): void {
    this.#silentTicks = 0;
    this.#pending.delete(request);
    this.#exempt.delete(request);
  }

  #tick(): void {
    const limit = this.#unsent === null ? RESPONSE_TICKS : CONNECT_TICKS;
    if (this.#failure !== null || (this.#pending.size > 0 && ++this.#silentTicks > limit)) {
      this.#fail(new ServerSilentError(`no response for ${limit * TICK_MS} ms`));
    } else if (this.closesWhenIdle && this.#pending.size === 0) {
      this.close();
    }
  }
}
