/**
 * A ZooKeeper session, which moves between the servers of an ensemble. A silent connection stays open while others are
 * tried, because the server may only be slow. Once the local deadline has passed the session is never resumed, even if
 * the server still knows it: that would keep the znodes of lost locks alive.
 */
import { randomInt } from "node:crypto";
import { Backoff } from "../../client/connection/backoff.ts";
import type { Encryption } from "../../client/connection/grpc/tls.ts";
import type { ProgressMonitor } from "../../client/connection/progress-monitor.ts";
import { hasCode, OperationContext } from "../../client/context/operation-context.ts";
import { leaseLost, unavailable } from "../../client/drivers/errors.ts";
import { Lease } from "../../client/drivers/lease.ts";
import { outlasts } from "../../client/drivers/policy/failure-policy.ts";
import { assert, type QuorateError } from "../../errors.ts";
import { logOf } from "../../shared/arguments/warning.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import { nodeRandom } from "../../shared/node/random.ts";
import { outsideTrace } from "../../shared/tracing/context.ts";
import { Connection } from "./connection.ts";
import { SESSION, statusError } from "./errors.ts";
import { Heartbeat } from "./heartbeat.ts";
import { type Decoded, type Protocol, Status } from "./protocol.ts";
import type { Server } from "./transport.ts";

/** The time limit for trying every server once, so that a silent server is skipped even without a connect timeout. */
const MAX_ROUND_MS = 30_000;

export interface SessionSettings {
  readonly protocol: Protocol;
  readonly servers: readonly Server[];
  readonly encryption: Encryption | null;
  /** `username:password` for the digest scheme. */
  readonly credentials: string | null;
  readonly ttlMs: number;
  /** The option that set `ttlMs`, or null for the default. */
  readonly ttlOption: "sessionTtlMs" | "ttlMs" | null;
  readonly connectTimeoutMs: number;
  readonly progress: ProgressMonitor;
}

export class Session {
  readonly #settings: SessionSettings;
  readonly #closed = Promise.withResolvers<void>();
  /** Resolves when the session has ended and its connections are closed. */
  readonly closed: Promise<void> = this.#closed.promise;
  /** The connections that are being established. */
  readonly #attempts = new Set<Connection>();
  #terms: Decoded["ConnectResponse"];
  #serverIndex: number;
  #round = 0;
  #established: { readonly lease: Lease; readonly heartbeat: Heartbeat } | null = null;
  #connection: Connection | null = null;
  #connecting: PromiseWithResolvers<Connection> | null = null;
  #end: QuorateError | null = null;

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
    return this.#end !== null || this.#established?.lease.check() === false;
  }

  get lease(): Lease {
    assert(this.#established !== null, "the ZooKeeper session was used before it connected");
    return this.#established.lease;
  }

  /** Returns the connection. If there is none, connects to the first reachable server, trying each at most once. */
  connect(): Promise<Connection> {
    if (this.#end !== null) return Promise.reject(this.#end);
    if (this.#connection?.ended === false) return Promise.resolve(this.#connection);
    const { promise } = (this.#connecting ??= Promise.withResolvers());
    if (this.#attempts.size === 0) void outsideTrace(() => this.#tryServers());
    return promise;
  }

  /** Retries background work by the failure policy, until the session ends. Does not keep the process alive. */
  async retry<T>(operation: (connection: Connection) => Promise<T>): Promise<T> {
    for (let backoff: Backoff | undefined; ;) {
      try {
        return await operation(await this.connect());
      } catch (error) {
        if (!outlasts(error, true)) throw error;
      }
      backoff ??= new Backoff(nodeRandom());
      using ctx = new OperationContext(nodeClock, {}, this.lease);
      await ctx.sleep(backoff.next(), { background: true });
    }
  }

  /** Ends the session, and closes its connection in the background. */
  end(): void {
    this.#finish(leaseLost(SESSION, "the client was closed"));
    this.#established?.lease.close();
  }

  async close(ctx: OperationContext): Promise<void> {
    this.end();
    await ctx.raceKeepingAlive(this.closed).catch((reason: QuorateError) => this.#connection?.destroy(reason));
  }

  /** Tries each server in turn. A later round takes over, but the attempt in flight may still succeed. */
  async #tryServers(): Promise<void> {
    const { servers } = this.#settings;
    const round = ++this.#round;
    const start = (this.#serverIndex + 1) % servers.length;
    const failures: QuorateError[] = [];
    for (const server of [...servers.slice(start), ...servers.slice(0, start)]) {
      this.#serverIndex = servers.indexOf(server);
      try {
        return await this.#open(server);
      } catch (error) {
        if (this.#end !== null || round !== this.#round) return;
        if (!hasCode(error, "UNAVAILABLE")) return this.#failed(error as QuorateError);
        failures.push(error);
      }
    }
    const cause = failures.length === 1 ? failures[0] : new AggregateError(failures);
    this.#failed(unavailable(failures.map((failure) => failure.message).join("; "), cause));
  }

  #failed(error: QuorateError): void {
    if (this.#connection?.ended !== false) this.#established?.lease.failed(error);
    this.#connecting?.reject(error);
    this.#connecting = null;
  }

  async #open(server: Server): Promise<void> {
    const { protocol, servers, encryption, credentials, connectTimeoutMs } = this.#settings;
    const connection = new Connection(protocol, server, encryption, () => this.#established?.heartbeat.heard());
    connection.onEnd((reason) => {
      if (reason.code === "SESSION_LOST" && this.#end === null) this.#established?.lease.lose("the server expired it");
      // A server closes a session's connection when it accepts the next. Yet another would only close that one too.
      if (connection === this.#connection && [...this.#attempts].some(({ address }) => address === server.address)) {
        this.#established?.heartbeat.expectSlowResponse();
      }
    });
    this.#attempts.add(connection);
    try {
      // Until the session exists, attempts must not overlap, because each would create one.
      if (this.#established === null)
        connection.limitHandshake(Math.min(connectTimeoutMs, MAX_ROUND_MS) / servers.length);
      const sentAt = nodeClock.now();
      const heartbeat = this.#accept(await connection.handshake(this.#terms, this.#connection), server, sentAt);
      const authenticated = credentials === null ? null : connection.send(protocol.auth(credentials));
      // This commits a write. After it, each write sent on an earlier connection is visible or will never be applied.
      await Promise.all([authenticated, heartbeat.moveTo(connection, sentAt)]);
      connection.assertOpen();
    } catch (error) {
      connection.destroy(error as QuorateError);
      throw error;
    } finally {
      this.#attempts.delete(connection);
    }
    this.#round++;
    this.#serverIndex = servers.indexOf(server);
    const previous = this.#connection;
    this.#connection = connection;
    const moved = unavailable(`${SESSION} moved to another connection to ${server.address}`);
    for (const other of [previous, ...this.#attempts]) other?.destroy(moved);
    this.#attempts.clear();
    this.#connecting?.resolve(connection);
    this.#connecting = null;
  }

  /** Checks a server's response to the handshake. The first one starts the lease. */
  #accept(terms: Decoded["ConnectResponse"], server: Server, sentAt: number): Heartbeat {
    if (this.#end !== null) throw this.#end;
    if (terms.timeOut <= 0) throw statusError(Status.sessionExpired, "/");
    if (this.#established !== null) {
      if (terms.timeOut < this.ttlMs)
        this.lease.lose(`server ${server.address} cut its timeout to ${terms.timeOut} ms`);
      return this.#established.heartbeat;
    }
    const { ttlOption, progress } = this.#settings;
    if (ttlOption !== null && terms.timeOut !== this.ttlMs) {
      const message = `ZooKeeper granted a session timeout of ${terms.timeOut} ms, not ${this.ttlMs}: change ${ttlOption}, or the server's minSessionTimeout or maxSessionTimeout`;
      logOf(progress.clock).warnOnce(message, "QUORATE_ZOOKEEPER_TTL");
    }
    this.#terms = terms;
    const lease = new Lease(nodeClock, SESSION, { ttlMs: terms.timeOut, sentAt }, progress);
    const heartbeat = new Heartbeat(lease, this.#settings.servers.length > 1, (isSilent) => {
      if (isSilent || this.#attempts.size === 0) void outsideTrace(() => this.#tryServers());
    });
    this.#established = { lease, heartbeat };
    lease.onEnd((reason) => this.#finish(reason));
    return heartbeat;
  }

  /**
   * Ends the session. Closing it on the server deletes its ephemeral znodes immediately. Without a connection, they
   * remain until the session expires.
   */
  #finish(reason: QuorateError): void {
    if (this.#end !== null) return;
    this.#end = reason;
    this.#connecting?.reject(reason);
    const connection = this.#connection;
    // An attempt shows that the connection has fallen silent, so a response is not worth waiting for.
    const waitMs = this.#attempts.size > 0 ? 0 : (this.#established?.heartbeat.patienceMs ?? 0);
    for (const attempt of this.#attempts) attempt.destroy(reason);
    if (connection === null) return this.#closed.resolve();
    const destroy = (): void => connection.destroy(reason);
    const timer = nodeClock.after(waitMs, destroy);
    connection.onEnd(() => {
      timer.cancel();
      this.#closed.resolve();
    });
    connection.send(connection.protocol.closeSession()).then(destroy, destroy);
  }
}
