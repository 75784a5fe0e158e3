/**
 * A ZooKeeper session, which moves between the servers of an ensemble. Once its local deadline has passed it is never
 * resumed, even if the server still knows it: that would keep the znodes of lost locks alive.
 */
import { randomInt } from "node:crypto";
import { assert, type QuorateError } from "../../../errors.ts";
import { nodeClock } from "../../../shared/node/clock.ts";
import { type EndSignal, hasCode, OperationContext } from "../../context/operation-context.ts";
import { leaseLost, unavailable } from "../../drivers/errors.ts";
import { Lease } from "../../drivers/lease.ts";
import { maxTickMs } from "./capabilities.ts";
import { Connection, type Server } from "./connection.ts";
import { SESSION, statusError } from "./errors.ts";
import { type Decoded, type Protocol, Status } from "./protocol.ts";
import { confirmWithQuorum } from "./znodes.ts";

export const RETRY_DELAY_MS = 100;
const MIN_SILENCE_MS = 1_000;
/** The time limit for trying every server once, so that a silent server is skipped even without a connect timeout. */
const MAX_ROUND_MS = 30_000;

export interface SessionSettings {
  readonly protocol: Protocol;
  readonly servers: readonly Server[];
  /** `username:password` for the digest scheme. */
  readonly credentials: string | null;
  readonly ttlMs: number;
  readonly connectTimeoutMs: number;
}

export class Session {
  readonly #settings: SessionSettings;
  #terms: Decoded["ConnectResponse"];
  #serverIndex: number;
  #lease: Lease | null = null;
  #connection: Connection | null = null;
  #connecting: Promise<Connection> | null = null;
  #end: QuorateError | null = null;
  #closed: Promise<void> = Promise.resolve();

  constructor(settings: SessionSettings) {
    this.#settings = settings;
    this.#terms = { timeOut: Math.ceil(settings.ttlMs), sessionId: Buffer.alloc(8), passwd: Buffer.alloc(16) };
    this.#serverIndex = randomInt(settings.servers.length);
  }

  /** The negotiated session timeout, or the requested one before the first connection. */
  get ttlMs(): number {
    return this.#terms.timeOut;
  }

  get ended(): boolean {
    return this.#end !== null || this.#lease?.check() === false;
  }

  get lease(): Lease {
    assert(this.#lease !== null, "the ZooKeeper session was used before it connected");
    return this.#lease;
  }

  /** Returns the connection. If there is none, connects to the first reachable server, trying each at most once. */
  connect(): Promise<Connection> {
    if (this.#end !== null) return Promise.reject(this.#end);
    if (this.#connecting === null && this.#connection?.ended === false) return Promise.resolve(this.#connection);
    this.#connecting ??= this.#tryServers().finally(() => {
      this.#connecting = null;
    });
    return this.#connecting;
  }

  /** Repeats `operation` after connection failures, until the session ends. Does not keep the process alive. */
  async retry<T>(operation: (connection: Connection) => Promise<T>): Promise<T> {
    for (;;) {
      try {
        return await operation(await this.connect());
      } catch (error) {
        if (!hasCode(error, "UNAVAILABLE")) throw error;
      }
      await pause(RETRY_DELAY_MS + randomInt(RETRY_DELAY_MS), this.lease);
    }
  }

  async close(ctx: OperationContext): Promise<void> {
    const reason = leaseLost(SESSION, "the client was closed");
    this.#finish(reason);
    this.#lease?.close();
    await ctx.raceKeepingAlive(this.#closed).catch(() => this.#connection?.destroy(reason));
  }

  async #tryServers(): Promise<Connection> {
    const { servers } = this.#settings;
    const start = ++this.#serverIndex % servers.length;
    const failures: Error[] = [];
    for (const server of [...servers.slice(start), ...servers.slice(0, start)]) {
      try {
        const connection = await this.#open(server);
        this.#serverIndex = servers.indexOf(server);
        return connection;
      } catch (error) {
        this.#connection?.destroy(error as QuorateError);
        if (this.#end !== null || !hasCode(error, "UNAVAILABLE")) throw this.#end ?? error;
        failures.push(error as Error);
      }
    }
    throw unavailable(failures.map((failure) => failure.message).join("; "), failures[0]);
  }

  async #open(server: Server): Promise<Connection> {
    const { protocol, servers, credentials, connectTimeoutMs } = this.#settings;
    const previous = this.#connection;
    const connection = new Connection(protocol, server);
    connection.onEnd((reason) => {
      if (reason.code === "SESSION_LOST" && this.#end === null) this.#lease?.lose("the server expired it");
    });
    this.#connection = connection;
    const shareMs = Math.min(connectTimeoutMs, MAX_ROUND_MS) / servers.length;
    connection.limitSilence(this.#lease === null ? shareMs : Math.min(shareMs, this.#silenceMs()));

    const sentAt = nodeClock.now();
    const terms = await connection.handshake(this.#terms, previous);
    if (this.#end !== null) throw this.#end;
    if (terms.timeOut <= 0) throw statusError(Status.sessionExpired, "/");
    if (this.#lease !== null && terms.timeOut < this.ttlMs) {
      this.#lease.lose(`server ${server.address} cut its timeout to ${terms.timeOut} ms`);
    } else if (this.#lease === null) {
      this.#terms = terms;
      const renewal = { ttlMs: terms.timeOut, sentAt, renew: () => this.#renew() };
      this.#lease = new Lease(nodeClock, SESSION, renewal);
      this.#lease.onEnd((reason) => this.#finish(reason));
    }
    connection.limitSilence(this.#silenceMs());
    if (credentials !== null) await connection.send(protocol.auth(credentials));
    // After this, each write sent on an earlier connection is either visible or will never be applied.
    await confirmWithQuorum(connection);
    return connection;
  }

  /**
   * Returns how long the server may be unresponsive. The limit leaves time to renew the session through another server.
   */
  #silenceMs(): number {
    return Math.max(MIN_SILENCE_MS, this.ttlMs / 5);
  }

  /**
   * Renews the session. Only the leader expires sessions, and a follower reports its clients' activity just twice per
   * tick. A ping therefore counts as a renewal only once a later write has reached the leader after that report.
   * Reconnecting renews the session at the leader directly.
   */
  async #renew(): Promise<boolean> {
    const established = this.#connection;
    await this.retry(async (connection) => {
      if (connection !== established) return;
      await connection.send(connection.protocol.ping());
      await pause(maxTickMs(this.ttlMs) / 2, connection);
      await confirmWithQuorum(connection);
    });
    return true;
  }

  /**
   * Ends the session. Closing it on the server deletes its ephemeral znodes immediately. Without a connection, they
   * remain until the session expires.
   */
  #finish(reason: QuorateError): void {
    if (this.#end !== null) return;
    this.#end = reason;
    const connection = this.#connection;
    const destroy = (): void => connection?.destroy(reason);
    if (connection === null || this.#connecting !== null) destroy();
    else this.#closed = connection.send(connection.protocol.closeSession()).then(destroy, destroy);
  }
}

async function pause(ms: number, endSignal: EndSignal): Promise<void> {
  using ctx = new OperationContext(nodeClock, {}, endSignal);
  await ctx.sleep(ms, { background: true });
}
