/**
 * A client's connections, which are reopened on demand. Publishing has its own connection: during a resource alarm
 * RabbitMQ stops reading from publishers, and the acknowledgements that would free space must still arrive.
 *
 * A client cannot tell a broken node from a broken or full queue. Leaving a node therefore interrupts nothing: its
 * connections are retired, and stay open for the work that they have.
 */

import { ProgressMonitor } from "../../client/connection/progress-monitor.ts";
import { type RetryOptions, retryDelayMs } from "../../client/connection/retry-policy.ts";
import type { CallOptions } from "../../client/connection/store.ts";
import { messageOf } from "../../client/context/error-message.ts";
import { hasCode, OperationContext, tryOnceIfZeroTimeout } from "../../client/context/operation-context.ts";
import { unavailable } from "../../client/drivers/errors.ts";
import { Activity } from "../../client/drivers/policy/failure-policy.ts";
import { SharedTable } from "../../client/session/shared-state.ts";
import type { Clock } from "../../environment.ts";
import { logOf } from "../../shared/arguments/warning.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import { nodeRandom } from "../../shared/node/random.ts";
import { outsideTrace } from "../../shared/tracing/context.ts";
import type { HandlerState } from "../../work/handlers/handler-state.ts";
import type { Connection } from "./connection.ts";
import type { Dialer } from "./dialer.ts";
import { blocked, clientClosed, requestError } from "./errors.ts";
import type { RabbitMqOptions } from "./options.ts";

type Role = "publish" | "consume" | "compare";

const BACKOFF: RetryOptions = { baseMs: 50, maxMs: 2_000 };
/** A request without a response for this long counts as failing. */
const SILENCE_MS = 5_000;
/** How long closing waits for the broker. */
const CLOSE_TIMEOUT_MS = 5_000;
const RETIRED_CHECK_MS = 1_000;

export class Broker {
  readonly requestTimeoutMs: number;
  readonly maxMessageBytes: number;
  readonly consumerTimeoutMs: number;
  /** Work that `close` finishes before it disconnects. */
  readonly beforeClose: Set<() => Promise<unknown>> = new Set();
  /** The latest scan of each dead-letter queue. Handles with different options wait for each other too. */
  readonly scans: Map<string, Promise<unknown>> = new Map();
  readonly progress: ProgressMonitor;
  readonly username: string | null;
  /** Identifies the client's logger. */
  readonly clock: Clock;
  readonly #dialer: Dialer;
  readonly #end = new AbortController();
  readonly #lifetimeCtx = new OperationContext(nodeClock, { signal: this.#end.signal });
  readonly #random = nodeRandom();
  readonly #connections = new Map<Role, Connection>();
  readonly #dialing = new Map<Role, Promise<Connection>>();
  readonly #retired = new Set<Connection>();
  #closed: Promise<void> | null = null;
  /** By the description of a queue. */
  readonly handlers: SharedTable<HandlerState> = new SharedTable();

  constructor(dialer: Dialer, first: Connection, options: RabbitMqOptions) {
    this.#dialer = dialer;
    this.clock = dialer.clock;
    this.username = dialer.username;
    this.progress = new ProgressMonitor(dialer.clock, dialer.target);
    logOf(dialer.clock).attach(options.logger);
    this.progress.pingWith(async () => (await this.connection()).request(async () => undefined));
    this.requestTimeoutMs = options.requestTimeoutMs ?? 30_000;
    this.maxMessageBytes = options.maxMessageBytes ?? 16 * 2 ** 20;
    this.consumerTimeoutMs = options.consumerTimeoutMs ?? 30 * 60_000;
    this.#adopt("consume", first);
  }

  get isClosing(): boolean {
    return this.#closed !== null;
  }

  /**
   * Returns the context for a new call by the application.
   * @throws QuorateError `CLOSED`
   */
  callContext(description: string, options?: CallOptions): OperationContext {
    if (this.isClosing) throw clientClosed();
    return this.context(description, options);
  }

  /** Returns a context that ends when the client has disconnected. */
  context(description: string, options?: CallOptions): OperationContext {
    return new OperationContext(nodeClock, tryOnceIfZeroTimeout({ ...options, label: description }), this.#lifetimeCtx);
  }

  async connection(role: Role = "consume", except?: string): Promise<Connection> {
    const current = this.#connections.get(role);
    if (current?.isOpen) return current;
    // A node without a majority closes connections with an internal error, and accepts new ones.
    if (current !== undefined) this.#dialer.demote(current.address);
    this.#connections.delete(role);
    const dialing = this.#dialing.get(role) ?? outsideTrace(() => this.#dial(role, except));
    this.#dialing.set(role, dialing);
    return await dialing;
  }

  /** Returns a connection to any other host. */
  async connectionAvoiding(address: string): Promise<Connection> {
    const consuming = this.#connections.get("consume");
    if (consuming?.isOpen && consuming.address !== address) return consuming;
    const comparing = this.#connections.get("compare");
    if (comparing?.address === address) this.#retire("compare", comparing);
    return await this.connection("compare", address);
  }

  /** Repeats an idempotent request during an outage, until the caller's timeout or else `requestTimeoutMs`. */
  async request<T>(description: string, callerCtx: OperationContext, attempt: () => Promise<T>): Promise<T> {
    const timeoutMs = callerCtx.callOptions().timeoutMs === undefined ? this.requestTimeoutMs : Infinity;
    using ctx = new OperationContext(nodeClock, { timeoutMs }, callerCtx);
    using activity = new Activity(this.progress, description, "call");
    let failure: unknown;
    for (let failures = 0; !ctx.isDone; failures++) {
      try {
        if (failures > 0) await ctx.sleep(retryDelayMs(BACKOFF, failures, this.#random));
        const result = await this.watch(activity, ctx.race(attempt()));
        activity.progressed();
        return result;
      } catch (error) {
        if (ctx.isDone) break;
        failure = requestError(description, error);
        if (!activity.shouldRetry(failure)) throw failure;
        activity.failed(failure);
      }
    }
    callerCtx.throwIfDone();
    const remedy = "check that a majority of its nodes is running";
    throw (
      failure ?? unavailable(`${description}: no response from ${this.#dialer.target} in ${timeoutMs} ms; ${remedy}`)
    );
  }

  /** Reports a request that gets no response, without ending it. */
  watch<T>(activity: Activity, request: Promise<T>): Promise<T> {
    const startedAt = nodeClock.now();
    const report = (): void => activity.failed(unavailable("no response: check the broker and the network"), startedAt);
    const timer = nodeClock.after(SILENCE_MS, report);
    return request.finally(() => timer.cancel());
  }

  close(): Promise<void> {
    this.#closed ??= this.#close();
    return this.#closed;
  }

  async #close(): Promise<void> {
    using ctx = new OperationContext(nodeClock, { timeoutMs: CLOSE_TIMEOUT_MS });
    await ctx
      .raceKeepingAlive(Promise.allSettled([...this.beforeClose].map((finish) => finish())))
      .catch(() => undefined);
    this.progress.close();
    this.#end.abort(clientClosed());
    await Promise.allSettled(this.#dialing.values());
    await Promise.all([...this.#connections.values(), ...this.#retired].map((connection) => connection.close(ctx)));
  }

  #adopt(role: Role, connection: Connection): void {
    this.#connections.set(role, connection);
    if (!this.#dialer.hasSeveralHosts) return;
    const afterMs = Math.max(SILENCE_MS, Math.ceil(this.requestTimeoutMs / 3));
    connection.failover = { afterMs, leave: () => this.#leave(connection) };
  }

  #leave({ address, isRetired }: Connection): void {
    if (isRetired) return;
    this.#dialer.demote(address);
    for (const [role, connection] of this.#connections)
      if (connection.address === address) this.#retire(role, connection);
  }

  #retire(role: Role, connection: Connection): void {
    connection.isRetired = true;
    this.#connections.delete(role);
    this.#retired.add(connection);
    nodeClock.after(RETIRED_CHECK_MS, () => void this.#closeWhenUnused(connection));
  }

  async #closeWhenUnused(connection: Connection): Promise<void> {
    if (connection.isOpen && connection.users > 0) {
      return void nodeClock.after(RETIRED_CHECK_MS, () => void this.#closeWhenUnused(connection));
    }
    using ctx = this.context("closing a connection", { timeoutMs: CLOSE_TIMEOUT_MS });
    await connection.close(ctx);
    this.#retired.delete(connection);
  }

  async #dial(role: Role, except?: string): Promise<Connection> {
    try {
      const connection = await this.#dialer.dial(this.#lifetimeCtx, except);
      this.#adopt(role, connection);
      const publishing = new Activity(this.progress, "publishing", "longRunning");
      connection.onBlocked = (reason) => (reason === null ? publishing.end() : publishing.failed(blocked(reason)));
      return connection;
    } catch (error) {
      // The virtual host was accessible before, so treat this as an outage: a node also refuses a virtual host that is
      // restarting.
      throw hasCode(error, "PERMISSION_DENIED") ? unavailable(messageOf(error), error) : error;
    } finally {
      this.#dialing.delete(role);
    }
  }
}
