/**
 * Chooses the connections for requests. When one API server behind a load balancer goes silent, its connections stay
 * open, and a pool would hand them out one after another. So a pool is avoided while it has an overdue request, and is
 * discarded if that request never gets a response. If the response was only slow, the pool is used again.
 */
import type { AgentOptions } from "node:https";
import { isDeepStrictEqual } from "node:util";
import { nodeClock } from "../../../shared/node/clock.ts";
import { HttpClient, type HttpRequest, type HttpResponse } from "../../../shared/node/http-client.ts";

/** How long a request may go without a response before its connection is suspect. */
export const SUSPECT_MS = 2_000;
/** The same for an overdue renewal's predecessor, whose lease may be short. */
const URGENT_SUSPECT_MS = 150;
const MAX_POOLS = 4;
const MAX_SOCKETS_PER_POOL = 32;

class Pool {
  readonly client: HttpClient;
  /** The requests that have a connection but no response, oldest first. */
  readonly unanswered = new Set<{ readonly startedAt: number }>();
  /** The number of requests, including those that wait for a connection. */
  users = 0;

  constructor(options: AgentOptions) {
    this.client = new HttpClient(options);
  }

  get longestWaitMs(): number {
    const oldest = this.unanswered.values().next().value;
    return oldest === undefined ? 0 : nodeClock.now() - oldest.startedAt;
  }
}

export class Pools {
  #tls: AgentOptions | null = null;
  #requests: Pool[] = [];
  /** Watches have their own pool, so that waiters never delay renewals. */
  #watches: Pool | null = null;
  /** Pools that take no more requests, and are closed after their last. */
  readonly #retired = new Set<Pool>();

  /**
   * @param isUrgent true for a renewal whose predecessor is overdue
   * @param isRenewal true to avoid a pool in which the request would wait for a connection
   */
  async request(tls: AgentOptions, request: HttpRequest, isUrgent: boolean, isRenewal = false): Promise<HttpResponse> {
    this.#useCertificates(tls);
    const pool = this.#choose(
      tls,
      isUrgent ? URGENT_SUSPECT_MS : SUSPECT_MS,
      isRenewal ? MAX_SOCKETS_PER_POOL : Infinity,
    );
    const entry = { startedAt: Infinity };
    const onConnection = (): void => {
      entry.startedAt = nodeClock.now();
      pool.unanswered.add(entry);
      request.onConnection?.();
    };
    pool.users++;
    try {
      return await pool.client.request({ ...request, onConnection });
    } catch (error) {
      const isSuspect =
        nodeClock.now() - entry.startedAt >= SUSPECT_MS || (error as NodeJS.ErrnoException).code === "ETIMEDOUT";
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
    const responsive = this.#requests.find((pool) => pool.longestWaitMs < limitMs && pool.users < maxUsers);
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
