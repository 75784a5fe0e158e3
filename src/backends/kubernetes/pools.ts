/**
 * Chooses the connections for requests. When one API server behind a load balancer goes silent, its connections stay
 * open, and a pool would hand them out one after another. So a pool is avoided while it has an overdue request, and is
 * discarded if that request never gets a response. If the response was only slow, the pool is used again.
 *
 * A TLS handshake costs more than a request, so replacing connections that are only slow would sustain an overload.
 */
import type { AgentOptions } from "node:https";
import { isDeepStrictEqual } from "node:util";
import { expectServer } from "../../client/connection/grpc/tls.ts";
import type { Clock, Scheduled } from "../../environment.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import { HttpClient, HttpFailure, type HttpRequest, type HttpResponse } from "../../shared/node/http-client.ts";

/** How long a request may go without a response before its connection is suspect. */
const SUSPECT_MS = 2_000;
/** The same for an overdue renewal's predecessor, whose lease may be short. */
const URGENT_SUSPECT_MS = 150;
/** While responses are slow, a request may take this many times their median, which allows for a handshake. */
const SUSPECT_LATENCIES = 10;
/** Leaves time to repeat a request before its timeout. */
const MAX_SUSPECT_MS = 8_000;
const LATENCY_SAMPLES = 15;
const MAX_POOLS = 4;
const MAX_SOCKETS_PER_POOL = 32;

class Pool {
  readonly client: HttpClient;
  /** The requests that have a connection but no response, oldest first. */
  readonly unanswered = new Set<{ readonly startedAt: number }>();
  /** The number of requests, including those that wait for a connection. */
  users = 0;

  constructor({ servername, ...options }: AgentOptions) {
    // `expectServer` may return a new function, so its result must not be among the options that `Pools` compares.
    this.client = new HttpClient({ ...options, ...expectServer(servername) });
  }

  longestWaitMs(now: number): number {
    const oldest = this.unanswered.values().next().value;
    return oldest === undefined ? 0 : now - oldest.startedAt;
  }
}

export class Pools {
  #tls: AgentOptions | null = null;
  #requests: Pool[] = [];
  /** Watches have their own pool, so that waiters never delay renewals. */
  #watches: Pool | null = null;
  /** Pools that take no more requests, and are closed after their last. */
  readonly #retired = new Set<Pool>();
  readonly #clock: Clock;
  readonly #responses: { readonly at: number; readonly latencyMs: number }[] = [];

  constructor(clock: Clock = nodeClock) {
    this.#clock = clock;
  }

  /** How long a request may now go without a response. Old responses and a few slow ones do not extend it. */
  get suspectMs(): number {
    const since = this.#clock.now() - MAX_SUSPECT_MS;
    const latencies = this.#responses.map(({ at, latencyMs }) => (at < since ? 0 : latencyMs));
    const medianMs = latencies.sort((a, b) => b - a)[LATENCY_SAMPLES >> 1] ?? 0;
    return Math.min(MAX_SUSPECT_MS, Math.max(SUSPECT_MS, SUSPECT_LATENCIES * medianMs));
  }

  /**
   * @param isUrgent true for a renewal whose predecessor is overdue
   * @param isRenewal true to avoid a pool in which the request would wait for a connection
   */
  async request(tls: AgentOptions, request: HttpRequest, isUrgent: boolean, isRenewal = false): Promise<HttpResponse> {
    this.#useCertificates(tls);
    const pool = this.#choose(
      tls,
      isUrgent ? URGENT_SUSPECT_MS : this.suspectMs,
      isRenewal ? MAX_SOCKETS_PER_POOL : Infinity,
    );
    const { method, signal } = request;
    if (method !== "GET" || signal === undefined || signal.aborted) return await this.#send(pool, request);
    return await this.#read(pool, request, signal);
  }

  /** Rejects as soon as `signal` aborts, but lets a read that has a connection finish, unless it becomes suspect. */
  #read(pool: Pool, request: HttpRequest, signal: AbortSignal): Promise<HttpResponse> {
    const { promise, resolve, reject } = Promise.withResolvers<HttpResponse>();
    const stop = new AbortController();
    let startedAt = -Infinity;
    let timer: Scheduled | undefined;
    const onConnection = (): void => {
      startedAt = this.#clock.now();
      request.onConnection?.();
    };
    const abandon = (): void => {
      const remainingMs = startedAt + this.suspectMs - this.#clock.now();
      if (remainingMs <= 0) return stop.abort();
      timer = this.#clock.after(remainingMs, abandon);
      reject(new HttpFailure(Object.assign(new Error("the request was aborted"), { code: "ABORT_ERR" }), true));
    };
    signal.addEventListener("abort", abandon);
    this.#send(pool, { ...request, signal: stop.signal, onConnection })
      .finally(() => {
        timer?.cancel();
        signal.removeEventListener("abort", abandon);
      })
      .then(resolve, reject);
    return promise;
  }

  async #send(pool: Pool, request: HttpRequest): Promise<HttpResponse> {
    const entry = { startedAt: Infinity };
    const onConnection = (): void => {
      entry.startedAt = this.#clock.now();
      pool.unanswered.add(entry);
      request.onConnection?.();
    };
    pool.users++;
    try {
      const response = await pool.client.request({ ...request, onConnection });
      const at = this.#clock.now();
      if (this.#responses.push({ at, latencyMs: at - entry.startedAt }) > LATENCY_SAMPLES) this.#responses.shift();
      return response;
    } catch (error) {
      const isSuspect =
        this.#clock.now() - entry.startedAt >= this.suspectMs || (error as NodeJS.ErrnoException).code === "ETIMEDOUT";
      if (isSuspect) this.#retire(pool);
      throw error;
    } finally {
      pool.unanswered.delete(entry);
      this.#leave(pool);
    }
  }

  /** Lends the client for watches. */
  forWatch(tls: AgentOptions): { readonly client: HttpClient } & Disposable {
    this.#useCertificates(tls);
    this.#watches ??= new Pool(tls);
    const pool = this.#watches;
    pool.users++;
    return { client: pool.client, [Symbol.dispose]: () => this.#leave(pool) };
  }

  close(): void {
    for (const pool of [...this.#requests, this.#watches, ...this.#retired]) pool?.client.close();
  }

  #choose(tls: AgentOptions, limitMs: number, maxUsers: number): Pool {
    const responsive = this.#requests.find(
      (pool) => pool.longestWaitMs(this.#clock.now()) < limitMs && pool.users < maxUsers,
    );
    if (responsive !== undefined) return responsive;
    if (this.#requests.length === MAX_POOLS) return this.#requests.reduce((a, b) => (b.users <= a.users ? b : a));
    const pool = new Pool({ ...tls, maxSockets: MAX_SOCKETS_PER_POOL });
    this.#requests.push(pool);
    return pool;
  }

  #useCertificates(tls: AgentOptions): void {
    if (isDeepStrictEqual(tls, this.#tls)) return;
    this.#tls = tls;
    for (const pool of [...this.#requests, this.#watches]) if (pool !== null) this.#retire(pool);
    this.#watches = null;
  }

  #retire(pool: Pool): void {
    this.#requests = this.#requests.filter((other) => other !== pool);
    if (pool.users === 0) pool.client.close();
    else this.#retired.add(pool);
  }

  #leave(pool: Pool): void {
    if (--pool.users === 0 && this.#retired.delete(pool)) pool.client.close();
  }
}
