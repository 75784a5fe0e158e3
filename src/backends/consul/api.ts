/** Calls Consul's HTTP API on one or more agents. Handles failover, connection limits and blocking queries. */

import { Backoff } from "../../client/connection/backoff.ts";
import { ProgressMonitor } from "../../client/connection/progress-monitor.ts";
import { currentSecret, type Secret } from "../../client/connection/secret.ts";
import { hasCode } from "../../client/context/operation-context.ts";
import { authFailed } from "../../client/drivers/errors.ts";
import { type Activity, isTransient } from "../../client/drivers/policy/failure-policy.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { clientClock, nodeClock, sleep } from "../../shared/node/clock.ts";
import { stayAlive } from "../../shared/node/hold-process.ts";
import { HttpClient, HttpFailure } from "../../shared/node/http-client.ts";
import { nodeRandom } from "../../shared/node/random.ts";
import type { SecureAgentOptions } from "../../shared/node/secure-agent.ts";
import { type ApiResponse, decode, type Exchange, isAgentsRefusal, outage } from "./responses.ts";

/** Longer than the 7 s for which an agent holds a request while the servers elect a leader. */
const REQUEST_TIMEOUT_MS = 10_000;
/** The shorter timeout used with several agents, so that a call has time to try another agent. */
const FAILOVER_TIMEOUT_MS = 3_000;
/** An agent that has been silent for this long when a call times out is not used for the next call. */
const MIN_SILENCE_MS = 500;
const BLOCKING_WAIT_MS = 10_000;
/**
 * How long the rejection of a previously accepted ACL token is treated as an outage. A starting server rejects valid
 * tokens until it has loaded its ACLs.
 */
const TOKEN_GRACE_MS = 30_000;
/** Shorter than `BLOCKING_WAIT_MS`, so that an idle watch checks for a leader after each response. */
const LEADER_CHECK_MS = 5_000;
const RETRY_MS = 100;
// These limit the number of connections. By default an agent accepts 200 connections from one IP address, and each
// blocking query occupies one.
const MAX_REQUESTS = 6;
const MAX_RENEWALS = 2;
const MAX_OVERDUE_RENEWALS = 12;
const MAX_BLOCKING_QUERIES = 4;
const IDLE_TIMEOUT_MS = 5_000;

export const TOKEN_SYNTAX: RegExp = /^[!-~]*$/;

/** A consistency mode of Consul's reads. */
export type ConsulConsistency = "default" | "consistent" | "stale";

export interface ApiSettings {
  /** Origins, such as `http://127.0.0.1:8500`. At least one. */
  readonly agents: readonly string[];
  readonly token?: Secret | undefined;
  readonly tls?: SecureAgentOptions | undefined;
  /** Default: the agent's datacenter. */
  readonly datacenter?: string | undefined;
  readonly consistency?: ConsulConsistency | undefined;
  readonly sessionNode?: string | undefined;
}

export interface WaitOptions {
  readonly signal?: AbortSignal | undefined;
  /** If true, the call does not keep the process alive. */
  readonly background?: boolean;
}

export interface ApiOptions extends WaitOptions {
  readonly query?: Readonly<Record<string, string>>;
  /** The request body, sent as JSON. */
  readonly body?: unknown;
  readonly timeoutMs?: number;
  /** Sends the request to this agent instead of the current one. */
  readonly agent?: string;
  /** Sends the request to the agent's own datacenter. */
  readonly local?: boolean;
  /** Set for a PUT that is harmless if it is applied unnoticed. It then never fails with `OUTCOME_UNKNOWN`. */
  readonly harmless?: boolean;
  /**
   * Set for renewals, which must not wait behind other requests. An overdue one gets a new connection, to each agent in
   * turn.
   */
  readonly renewal?: "regular" | "overdue";
}

export interface BlockingOptions extends WaitOptions, Pick<ApiOptions, "query"> {
  /** No query is started if this many are open. */
  readonly limit?: number;
}

export class ConsulApi {
  readonly progress: ProgressMonitor;
  readonly datacenter: string | undefined;
  readonly sessionNode: string | undefined;
  /** The query that selects the client's consistency mode. Only for reads on which no guarantee depends. */
  readonly consistency: Readonly<Record<string, string>>;
  /** Increases when a request has another token than the one before. */
  tokenVersion = 0;
  #token: string | undefined;
  readonly #settings: ApiSettings;
  readonly #pools: Readonly<Record<"normal" | "regular" | "overdue" | "blocking", HttpClient>>;
  readonly #blockingQueries = new Map<string, Promise<ApiResponse<unknown>>>();
  readonly #closed = new AbortController();
  #agent: string;
  #overdueRenewals = 0;
  #lastSuccessAt = 0;
  #leaderCheck: { readonly agent: string; readonly at: number; readonly done: Promise<unknown> } | undefined;
  /**
   * Until this time, a rejected token is treated as an outage. It is 0 before the token is first accepted, Infinity
   * after a successful request, and `TOKEN_GRACE_MS` after the first rejection that follows.
   */
  #tokenTrustedUntil = 0;

  constructor(settings: ApiSettings) {
    const { agents, tls, consistency = "default" } = settings;
    this.progress = new ProgressMonitor(clientClock(), `Consul at ${agents.join(", ")}`);
    this.datacenter = settings.datacenter;
    this.sessionNode = settings.sessionNode;
    this.consistency = consistency === "default" ? {} : { [consistency]: "" };
    this.#settings = settings;
    this.#agent = agents[0] ?? "";
    this.#pools = {
      normal: new HttpClient({ ...tls, maxSockets: MAX_REQUESTS, timeout: IDLE_TIMEOUT_MS }),
      regular: new HttpClient({ ...tls, maxSockets: MAX_RENEWALS }),
      overdue: new HttpClient({ ...tls, maxSockets: MAX_OVERDUE_RENEWALS, keepAlive: false }),
      blocking: new HttpClient({ ...tls, maxFreeSockets: 2, timeout: IDLE_TIMEOUT_MS }),
    };
  }

  /** The agent that receives requests. */
  get agent(): string {
    return this.#agent;
  }

  /** Sends later requests to `agent`, until it fails. */
  use(agent: string): void {
    this.#agent = agent;
  }

  /**
   * Sends one request. After an outage, the next request goes to the next agent.
   *
   * @param path percent-encoded, without `/v1/`
   * @throws QuorateError UNAVAILABLE if it had no effect, OUTCOME_UNKNOWN if it may take effect; or the abort reason
   */
  async request<T>(method: "GET" | "PUT", path: string, options: ApiOptions = {}): Promise<ApiResponse<T>> {
    const pool = this.#pools[options.renewal ?? "normal"];
    if (options.renewal !== "overdue") return await this.#send(pool, method, path, options);
    const agent = this.#agentAfter(this.#agent, ++this.#overdueRenewals);
    const response = await this.#send<T>(pool, method, path, { ...options, agent });
    this.use(agent);
    return response;
  }

  /** Repeats an idempotent operation while the failure policy allows, until the signal aborts or the client closes. */
  async retry<T>(activity: Activity, operation: () => Promise<T>, options: WaitOptions = {}): Promise<T> {
    let backoff: Backoff | undefined;
    try {
      for (;;) {
        try {
          const result = await operation();
          activity.progressed();
          return result;
        } catch (error) {
          options.signal?.throwIfAborted();
          if (!activity.shouldResend(error)) throw error;
          activity.failed(error);
          backoff ??= new Backoff(nodeRandom(), RETRY_MS);
          await this.pause(backoff.next(), options);
        }
      }
    } catch (error) {
      const cause = activity.lastError;
      if (cause === null || !hasCode(error, "TIMEOUT")) throw error;
      const { code, status, message } = error as QuorateError;
      throw new QuorateError(code, status, `${message} (last failure: ${cause.message})`, { cause, retryable: true });
    } finally {
      activity.end();
    }
  }

  /**
   * Runs a blocking query, which returns when the result has changed since `index`, and sometimes when it has not.
   * Returns undefined if too many are open. Identical queries are shared. None is ever cancelled, because the agent
   * counts a cancelled query's connection until its wait time ends.
   */
  block<T>(path: string, index: number, options: BlockingOptions): Promise<ApiResponse<T>> | undefined {
    options.signal?.throwIfAborted();
    const query = { ...options.query, index: `${index}`, wait: `${BLOCKING_WAIT_MS}ms` };
    const key = JSON.stringify([this.#agent, path, query]);
    let open = this.#blockingQueries.get(key);
    if (open === undefined) {
      if (this.#blockingQueries.size >= (options.limit ?? MAX_BLOCKING_QUERIES)) return undefined;
      const request = { query, background: true, timeoutMs: 1.5 * BLOCKING_WAIT_MS };
      open = this.#send(this.#pools.blocking, "GET", path, request).finally(() => this.#blockingQueries.delete(key));
      this.#blockingQueries.set(key, open);
    }
    return waitFor(open as Promise<ApiResponse<T>>, options);
  }

  /** Waits between half and all of `ms`. Rejects if the signal aborts or the client closes. */
  async pause(ms: number, options: WaitOptions): Promise<void> {
    const signal = AbortSignal.any([this.#closed.signal, ...(options.signal === undefined ? [] : [options.signal])]);
    const timer = sleep(ms * (0.5 + Math.random() / 2), { signal, ref: options.background !== true });
    await timer.catch(() => signal.throwIfAborted());
  }

  close(): void {
    this.progress.close();
    this.#closed.abort(new QuorateError("CLOSED", GrpcStatus.cancelled, "the client is closed: connect again"));
    for (const pool of Object.values(this.#pools)) pool.close();
  }

  async #send<T>(pool: HttpClient, method: string, path: string, options: ApiOptions): Promise<ApiResponse<T>> {
    const { agents, token: secret, datacenter } = this.#settings;
    const token = typeof secret === "function" ? await waitFor(currentToken(secret), options) : secret;
    if (token !== this.#token) this.tokenVersion++;
    this.#token = token;
    const { agent = this.#agent, signal, background } = options;
    const timeoutMs = options.timeoutMs ?? (agents.length > 1 ? FAILOVER_TIMEOUT_MS : REQUEST_TIMEOUT_MS);
    const query = new URLSearchParams(options.query);
    if (datacenter !== undefined && options.local !== true) query.set("dc", datacenter);
    const url = `${agent}/v1/${path}?${query.toString()}`;
    const headers = token === undefined ? {} : { "x-consul-token": token };
    const body = options.body === undefined ? undefined : JSON.stringify(options.body);
    const exchange = { agent, method, path, token, isWrite: method !== "GET" && options.harmless !== true };
    const dueAt = nodeClock.now() + (pool === this.#pools.blocking ? BLOCKING_WAIT_MS : 0);
    try {
      const response = await pool.request({ method, url, headers, body, signal, background, timeoutMs });
      const decoded = decode<T>(response, exchange);
      this.#tokenTrustedUntil = Infinity;
      this.#lastSuccessAt = nodeClock.now();
      // A server that is cut off keeps serving stale reads.
      if (query.has("stale") && response.headers["x-consul-knownleader"] === "false") {
        if (query.has("index") && path.startsWith("health/service/")) await this.#checkLeader(agent, path);
        else this.#leave(agent);
      }
      return decoded;
    } catch (cause) {
      const silentMs = nodeClock.now() - Math.max(dueAt, this.#lastSuccessAt);
      if (hasCode(signal?.reason, "TIMEOUT") && silentMs >= MIN_SILENCE_MS) this.#leave(agent);
      signal?.throwIfAborted();
      this.#closed.signal.throwIfAborted();
      const error = this.#classify(cause, exchange);
      if (cause instanceof HttpFailure && cause.code === "ETIMEDOUT") {
        // The caller reports the failure, but does not know how long Consul has been silent.
        const activity = { description: `${method} /v1/${path}` };
        this.progress.failed(activity, error, Math.max(dueAt, this.#lastSuccessAt));
        this.progress.ended(activity);
      }
      if (isTransient(error) || isAgentsRefusal(error)) this.#leave(agent);
      throw error;
    }
  }

  /**
   * Consul's streaming backend serves the blocking queries of a service's health, and never reports a leader. A read
   * without an index goes to a server, and makes `#send` leave the agent if that server is unreachable or has no leader.
   */
  async #checkLeader(agent: string, path: string): Promise<void> {
    if (agent !== this.#agent || this.#settings.agents.length === 1) return;
    const at = nodeClock.now();
    if (this.#leaderCheck?.agent !== agent || at - this.#leaderCheck.at >= LEADER_CHECK_MS) {
      const read = this.request("GET", path, { agent, query: { stale: "" }, background: true });
      this.#leaderCheck = { agent, at, done: read.catch(() => undefined) };
    }
    await this.#leaderCheck.done;
  }

  #leave(agent: string): void {
    if (agent === this.#agent) this.use(this.#agentAfter(agent, 1));
  }

  #agentAfter(agent: string, steps: number): string {
    const { agents } = this.#settings;
    return agents[(agents.indexOf(agent) + steps) % agents.length] ?? agent;
  }

  #classify(cause: unknown, { agent, isWrite }: Exchange): unknown {
    if (cause instanceof HttpFailure) return outage(agent, cause.message, cause.sent && isWrite, cause);
    if (!hasCode(cause, "AUTH_FAILED")) return cause;
    const now = nodeClock.now();
    this.#tokenTrustedUntil = Math.min(this.#tokenTrustedUntil, now + TOKEN_GRACE_MS);
    if (now >= this.#tokenTrustedUntil) return cause;
    const reason = "it rejects an ACL token that it accepted before (it is starting, or the token was revoked)";
    return outage(agent, reason, false, cause);
  }
}

async function currentToken(secret: Secret): Promise<string> {
  const token = (await currentSecret(secret, "token", nodeClock)).trim();
  // Without a token, the request would run as the anonymous user, from whom Consul hides sessions and keys.
  if (token !== "" && TOKEN_SYNTAX.test(token)) return token;
  throw authFailed("the token function returned no ACL token: return printable ASCII without spaces");
}

/** Waits for shared work without cancelling it. */
export function waitFor<T>(work: Promise<T>, { signal, background }: WaitOptions): Promise<T> {
  const { promise, resolve, reject } = Promise.withResolvers<T>();
  const abort = (): void => reject(signal?.reason);
  if (signal?.aborted === true) abort();
  signal?.addEventListener("abort", abort);
  work.then(resolve, reject);
  const settled = promise.finally(() => signal?.removeEventListener("abort", abort));
  return background === true ? settled : stayAlive(settled);
}
