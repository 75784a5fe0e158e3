/** Calls Consul's HTTP API on one or more agents. Handles failover, retries, error mapping and blocking queries. */
import type { AgentOptions } from "node:https";
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { escapeControls } from "../../../shared/arguments/control-characters.ts";
import { nodeClock, sleep } from "../../../shared/node/clock.ts";
import { stayAlive } from "../../../shared/node/hold-process.ts";
import { HttpClient, HttpFailure, type HttpResponse } from "../../../shared/node/http-client.ts";
import { hasCode } from "../../context/operation-context.ts";

/** Longer than the 7 s for which an agent holds a request while the servers elect a leader. */
const REQUEST_TIMEOUT_MS = 10_000;
/** The shorter timeout used with several agents, so that a call has time to try another agent. */
const FAILOVER_TIMEOUT_MS = 3_000;
const BLOCKING_WAIT_MS = 10_000;
/**
 * How long the rejection of a previously accepted ACL token is treated as an outage. A starting server rejects valid
 * tokens until it has loaded its ACLs.
 */
const TOKEN_GRACE_MS = 30_000;
const RETRY_MS = 200;
const POLL_MS = 1_000;
// These limit the number of connections. By default an agent accepts 200 connections from one IP address, and each
// blocking query occupies one.
const MAX_REQUESTS = 8;
const MAX_URGENT_REQUESTS = 4;
const MAX_BLOCKING_QUERIES = 32;

export interface ApiSettings {
  /** Origins, such as `http://127.0.0.1:8500`. At least one. */
  readonly agents: readonly string[];
  readonly token?: string | undefined;
  readonly tls?: AgentOptions | undefined;
}

export interface ApiOptions {
  readonly query?: Readonly<Record<string, string>>;
  /** The request body, sent as JSON. */
  readonly body?: unknown;
  readonly signal?: AbortSignal | undefined;
  readonly timeoutMs?: number;
  /** Sends the request to this agent instead of the current one. */
  readonly agent?: string;
  /** If true, the request does not keep the process alive. */
  readonly background?: boolean;
  /** Set for renewals, which must not wait behind other requests. */
  readonly urgent?: boolean;
}

export interface ApiResponse<T> {
  /**
   * The response body. Undefined for status 404 and for an empty body. `Flags` fields are strings, because they are
   * 64-bit integers.
   */
  readonly value: T | undefined;
  /** 200, 404 or 409. */
  readonly status: number;
  /** `X-Consul-Index`, or 0. */
  readonly index: number;
  readonly agent: string;
}

/** Whether a request failed because of an outage, so that an idempotent one can be sent again. */
export function isTransient(error: unknown): error is QuorateError {
  return error instanceof QuorateError && (error.code === "UNAVAILABLE" || error.code === "OUTCOME_UNKNOWN");
}

export class ConsulApi {
  readonly #settings: ApiSettings;
  readonly #pools: Readonly<Record<"normal" | "urgent" | "blocking", HttpClient>>;
  readonly #blockingQueries = new Map<string, Promise<ApiResponse<unknown>>>();
  readonly #closed = new AbortController();
  #agent: string;
  /**
   * Until this time, a rejected token is treated as an outage. It is 0 before the token is first accepted, Infinity
   * after a successful request, and `TOKEN_GRACE_MS` after the first rejection that follows.
   */
  #tokenTrustedUntil = 0;

  constructor(settings: ApiSettings) {
    this.#settings = settings;
    this.#agent = settings.agents[0] ?? "";
    this.#pools = {
      normal: new HttpClient({ ...settings.tls, maxSockets: MAX_REQUESTS }),
      urgent: new HttpClient({ ...settings.tls, maxSockets: MAX_URGENT_REQUESTS }),
      blocking: new HttpClient({ ...settings.tls, maxFreeSockets: 2 }),
    };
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
  request<T>(method: "GET" | "PUT" | "DELETE", path: string, options: ApiOptions = {}): Promise<ApiResponse<T>> {
    return this.#send(options.urgent === true ? this.#pools.urgent : this.#pools.normal, method, path, options);
  }

  /** Repeats an idempotent operation during an outage, until the signal aborts or the client closes. */
  async retry<T>(operation: () => Promise<T>, options: Pick<ApiOptions, "signal" | "background"> = {}): Promise<T> {
    for (let failures = 0; ; failures++) {
      try {
        return await operation();
      } catch (error) {
        if (!isTransient(error)) throw error;
        await this.pause(Math.min(failures, 4) * RETRY_MS, options);
      }
    }
  }

  /**
   * Runs a blocking query, which returns when the result has changed since `index`, and sometimes when it has not. With
   * index 0 it returns at once. It retries during an outage, and polls if too many queries are open.
   */
  watch<T>(
    path: string,
    index: number,
    options: Pick<ApiOptions, "query" | "signal" | "background"> & { readonly pollMs?: number } = {},
  ): Promise<ApiResponse<T>> {
    return this.retry(async () => {
      options.signal?.throwIfAborted();
      if (index > 0) {
        const query = this.#blockingQuery(path, { ...options.query, index: `${index}`, wait: `${BLOCKING_WAIT_MS}ms` });
        if (query !== undefined) return (await waitFor(query, options)) as ApiResponse<T>;
        await this.pause(options.pollMs ?? POLL_MS, options);
      }
      return this.request<T>("GET", path, options);
    }, options);
  }

  /** Waits between half and all of `ms`. Rejects if the signal aborts or the client closes. */
  async pause(ms: number, options: Pick<ApiOptions, "signal" | "background">): Promise<void> {
    const signal = AbortSignal.any([this.#closed.signal, ...(options.signal === undefined ? [] : [options.signal])]);
    const timer = sleep(ms * (0.5 + Math.random() / 2), { signal, ref: options.background !== true });
    await timer.catch(() => signal.throwIfAborted());
  }

  close(): void {
    this.#closed.abort(new QuorateError("CLOSED", GrpcStatus.cancelled, "the client is closed: connect again"));
    for (const pool of Object.values(this.#pools)) pool.close();
  }

  /**
   * Returns an identical open query or starts a new one. Returns undefined if too many are open. Blocking queries are
   * shared and never cancelled, because the agent counts a cancelled query's connection until its wait time ends.
   */
  #blockingQuery(path: string, query: Record<string, string>): Promise<ApiResponse<unknown>> | undefined {
    const key = JSON.stringify([this.#agent, path, query]);
    const open = this.#blockingQueries.get(key);
    if (open !== undefined || this.#blockingQueries.size >= MAX_BLOCKING_QUERIES) return open;
    const options = { query, background: true, timeoutMs: 1.5 * BLOCKING_WAIT_MS };
    const started = this.#send(this.#pools.blocking, "GET", path, options).finally(() =>
      this.#blockingQueries.delete(key),
    );
    this.#blockingQueries.set(key, started);
    return started;
  }

  async #send<T>(pool: HttpClient, method: string, path: string, options: ApiOptions): Promise<ApiResponse<T>> {
    const { agents, token } = this.#settings;
    const { agent = this.#agent, signal, background } = options;
    const timeoutMs = options.timeoutMs ?? (agents.length > 1 ? FAILOVER_TIMEOUT_MS : REQUEST_TIMEOUT_MS);
    const url = `${agent}/v1/${path}?${new URLSearchParams(options.query).toString()}`;
    const headers = token === undefined ? {} : { "x-consul-token": token };
    const body = options.body === undefined ? undefined : JSON.stringify(options.body);
    try {
      const response = await pool.request({ method, url, headers, body, signal, background, timeoutMs });
      const decoded = decode<T>(response, { agent, method, path, token });
      this.#tokenTrustedUntil = Infinity;
      return decoded;
    } catch (cause) {
      signal?.throwIfAborted();
      this.#closed.signal.throwIfAborted();
      const error = this.#classify(cause, agent, method);
      if (isTransient(error) && agent === this.#agent)
        this.use(agents[(agents.indexOf(agent) + 1) % agents.length] ?? agent);
      throw error;
    }
  }

  #classify(cause: unknown, agent: string, method: string): unknown {
    if (cause instanceof HttpFailure) return outage(agent, cause.message, cause.sent && method !== "GET", cause);
    if (!hasCode(cause, "AUTH_FAILED")) return cause;
    const now = nodeClock.now();
    this.#tokenTrustedUntil = Math.min(this.#tokenTrustedUntil, now + TOKEN_GRACE_MS);
    if (now >= this.#tokenTrustedUntil) return cause;
    return outage(
      agent,
      "it rejects an ACL token that it accepted before (it is starting, or the token was revoked)",
      false,
      cause,
    );
  }
}

/** Waits for shared work without cancelling it. */
function waitFor<T>(work: Promise<T>, { signal, background }: ApiOptions): Promise<T> {
  const { promise, resolve, reject } = Promise.withResolvers<T>();
  const abort = (): void => reject(signal?.reason);
  signal?.addEventListener("abort", abort);
  work.then(resolve, reject);
  const settled = promise.finally(() => signal?.removeEventListener("abort", abort));
  return background === true ? settled : stayAlive(settled);
}

interface Exchange {
  readonly agent: string;
  readonly method: string;
  readonly path: string;
  readonly token: string | undefined;
}

function decode<T>({ status, headers, body }: HttpResponse, exchange: Exchange): ApiResponse<T> {
  const head = { status, agent: exchange.agent, index: Number(headers["x-consul-index"] ?? 0) };
  if (status === 404 && head.index === 0 && exchange.path.startsWith("kv/")) {
    // A proxy that has lost its route must not look like a missing key.
    throw outage(exchange.agent, "status 404 without the header X-Consul-Index", false);
  }
  if (status === 404 || (status === 200 && body === "")) return { ...head, value: undefined };
  if (status !== 200 && status !== 409) throw refusal(status, body, exchange);
  try {
    return { ...head, value: JSON.parse(body, exactFlags) as T };
  } catch {
    throw refusal(status, body, exchange);
  }
}

function exactFlags(key: string, value: unknown, context?: { readonly source?: string }): unknown {
  return key === "Flags" && typeof value === "number" ? context?.source : value;
}

function refusal(status: number, body: string, { agent, method, path, token }: Exchange): QuorateError {
  const text = escapeControls((token === undefined ? body : body.replaceAll(token, "***")).trim().slice(0, 300));
  const reason = `${method} /v1/${path} returned ${status} (${text})`;
  const message = `Consul at ${agent}: ${reason}`;
  if (status === 401 || text.includes("ACL not found")) {
    return new QuorateError("AUTH_FAILED", GrpcStatus.invalidArgument, `${message}: check the ACL token`);
  }
  if (status === 403 || text.includes("Permission denied")) {
    const remedy = token === undefined ? "pass an ACL token" : "grant the permission to the ACL token";
    return new QuorateError("PERMISSION_DENIED", GrpcStatus.permissionDenied, `${message}: ${remedy}`);
  }
  if (status === 413) return new QuorateError("REQUEST_TOO_LARGE", GrpcStatus.invalidArgument, message);
  if (status === 429 || status >= 500) return outage(agent, reason, status !== 429 && method !== "GET");
  if (status === 400) return new QuorateError("INVALID_ARGUMENT", GrpcStatus.invalidArgument, message);
  return new QuorateError(
    "MALFORMED_RESPONSE",
    GrpcStatus.internal,
    `${message}: check that this is Consul's HTTP port`,
  );
}

function outage(agent: string, reason: string, mayApply: boolean, cause?: unknown): QuorateError {
  const message = `Consul at ${agent} is unavailable: ${reason}`;
  if (!mayApply) return new QuorateError("UNAVAILABLE", GrpcStatus.unavailable, message, { cause });
  const unknown = `${message}; the request may have been applied`;
  return new QuorateError("OUTCOME_UNKNOWN", GrpcStatus.unknown, unknown, { cause, retryable: false });
}
