/** Sends authenticated JSON requests and watches to one API server, and translates its errors. */
import type { AgentOptions } from "node:https";
import { isDeepStrictEqual } from "node:util";
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { nodeClock } from "../../../shared/node/clock.ts";
import { HttpClient, HttpFailure, type HttpRequest, type HttpResponse } from "../../../shared/node/http-client.ts";
import { hasCode, OperationContext } from "../../context/operation-context.ts";
import { authFailed, permissionDenied, unavailable } from "../../drivers/errors.ts";
import { clientClosed } from "../../session/errors.ts";
import type { ClusterConfig } from "./config.ts";
import { Credentials } from "./credentials.ts";
import type { ClientLibrary } from "./library.ts";

const REQUEST_TIMEOUT_MS = 10_000;
const CREDENTIALS_TIMEOUT_MS = 60_000;
/** The server ends each watch after this time, which exposes a connection that died silently. */
const WATCH_SECONDS = 30;
const MAX_REQUEST_SOCKETS = 32;
/**
 * For this long after a connection failure, a 401 or 403 response to credentials that worked before is treated as an
 * outage. A starting API server rejects valid requests until it has loaded roles and service accounts.
 */
const STARTUP_GRACE_MS = 30_000;

export interface ApiResponse<T> {
  readonly object: T;
  /** The server's wall clock in ms, rounded down to a second. NaN if it sent none. */
  readonly date: number;
}

export interface WatchEvent<T> {
  readonly type: "ADDED" | "MODIFIED" | "DELETED" | "ERROR";
  readonly object: T;
}

interface Status {
  readonly kind?: string;
  readonly message?: string;
  readonly details?: { readonly kind?: string };
}

/** The connection pools. Watches have their own pool, so that waiters never delay renewals. */
interface Pools {
  readonly tls: AgentOptions;
  readonly requests: HttpClient;
  readonly watches: HttpClient;
}

export class Api {
  readonly #config: ClusterConfig;
  readonly #credentials: Credentials;
  /**
   * The connection pools for the current certificates come first. Pools for previous certificates follow, because they
   * may still have requests in flight.
   */
  readonly #pools: Pools[] = [];
  #isClosed = false;
  #wasAuthorized = false;
  #failedAt = -Infinity;

  constructor(library: ClientLibrary, config: ClusterConfig) {
    this.#config = config;
    this.#credentials = new Credentials(library, config);
  }

  /** @throws QuorateError `CONFLICT` for status 409, `KEY_NOT_FOUND` for a missing Lease, and others */
  async request<T>(method: string, path: string, content?: object, signal?: AbortSignal): Promise<ApiResponse<T>> {
    const body = content && JSON.stringify(content);
    const response = await this.#send("requests", path, { method, body, signal, timeoutMs: REQUEST_TIMEOUT_MS });
    const object = await this.#objectOf(response);
    this.#wasAuthorized = true;
    return { object: object as T, date: Date.parse(response.headers.date ?? "") };
  }

  /**
   * Yields the events of one object until the server ends the watch. If several events arrive together, yields only the
   * last.
   */
  async *watch<T>(query: string, signal: AbortSignal): AsyncGenerator<WatchEvent<T>> {
    const path = `${query}&watch=true&timeoutSeconds=${WATCH_SECONDS}`;
    const timeoutMs = WATCH_SECONDS * 1_000 + REQUEST_TIMEOUT_MS;
    const response = await this.#send("watches", path, { method: "GET", signal, timeoutMs });
    let partial = "";
    try {
      for await (const text of response.body) {
        const lines = (partial + text).split("\n");
        partial = lines.pop() ?? "";
        const last = lines.findLast(Boolean);
        if (last !== undefined) yield JSON.parse(last) as WatchEvent<T>;
      }
    } catch (error) {
      throw this.#failure(error);
    }
  }

  close(): void {
    this.#isClosed = true;
    this.#closePoolsFrom(0);
  }

  async #send(
    pool: "requests" | "watches",
    path: string,
    request: Omit<HttpRequest, "url">,
  ): Promise<HttpResponse<AsyncIterable<string>>> {
    for (let isRetry = false; ; isRetry = true) {
      using ctx = new OperationContext(nodeClock, { timeoutMs: CREDENTIALS_TIMEOUT_MS });
      const credentials = await ctx.race(this.#credentials.get()).catch((error: Error) => {
        if (hasCode(error, "TIMEOUT")) throw unavailable(`the exec plugin of ${this.#config.source} did not finish`);
        // If the credentials have worked before, treat the failure as an outage: the exec plugin's identity provider
        // may be unreachable.
        throw this.#wasAuthorized ? unavailable(error.message, error) : error;
      });
      if (this.#isClosed) throw clientClosed();
      const headers = {
        ...credentials.headers,
        accept: "application/json",
        "content-type": "application/json",
        "content-length": String(Buffer.byteLength(request.body ?? "")),
        "user-agent": "quorate",
      };
      const client = this.#poolsFor(credentials.tls)[pool];
      const url = this.#config.cluster.server + path;
      const response = await client.stream({ ...request, url, headers, background: true }).catch((error: unknown) => {
        throw this.#failure(error);
      });
      if (response.status < 300) return response;
      if (response.status === 401) this.#credentials.invalidate();
      const status = await this.#objectOf(response);
      if (response.status !== 401 || isRetry) throw this.#refusal(response.status, status);
    }
  }

  #poolsFor(tls: AgentOptions): Pools {
    const [current] = this.#pools;
    if (current !== undefined && isDeepStrictEqual(current.tls, tls)) return current;
    const requests = new HttpClient({ ...tls, maxSockets: MAX_REQUEST_SOCKETS });
    const pools = { tls, requests, watches: new HttpClient(tls) };
    this.#closePoolsFrom(1);
    this.#pools.unshift(pools);
    return pools;
  }

  #closePoolsFrom(index: number): void {
    for (const { requests, watches } of this.#pools.splice(index)) {
      requests.close();
      watches.close();
    }
  }

  async #objectOf({ status, body }: HttpResponse<AsyncIterable<string>>): Promise<Status> {
    let text = "";
    try {
      for await (const part of body) text += part;
      const object = JSON.parse(text) as Status | null;
      if (typeof object?.kind === "string") return object;
    } catch (error) {
      if (error instanceof HttpFailure) throw this.#failure(error);
    }
    // Rate limits and gateways respond in plain text.
    if (status === 401 || status === 403 || isTransient(status)) return {};
    const { cluster, source } = this.#config;
    throw unavailable(
      `${cluster.server} does not respond like a Kubernetes API server (HTTP ${status}): check ${source}`,
    );
  }

  #failure(error: unknown): QuorateError {
    const { message, code = "" } = error as NodeJS.ErrnoException;
    const { cluster, source } = this.#config;
    if (code !== "ABORT_ERR") this.#failedAt = nodeClock.now();
    const suspect = /CERT|SIGNATURE|OSSL/.test(code) ? "certificates" : "server";
    return unavailable(
      `request to Kubernetes at ${cluster.server} failed (${message}): check the ${suspect} of ${source}`,
      error,
    );
  }

  #refusal(status: number, { message = "no details", details }: Status): QuorateError {
    const { cluster, source } = this.#config;
    const summary = `Kubernetes at ${cluster.server} responded with HTTP ${status} (${message})`;
    if (isTransient(status)) return unavailable(summary);
    if (status === 401 || status === 403) {
      const error =
        status === 401
          ? authFailed(`${summary}: check the credentials of ${source}`)
          : permissionDenied(`${summary}: check the permissions of ${source}`);
      const mayBeStarting = this.#wasAuthorized && nodeClock.now() - this.#failedAt < STARTUP_GRACE_MS;
      return mayBeStarting ? unavailable(error.message, error) : error;
    }
    if (status === 409) return new QuorateError("CONFLICT", GrpcStatus.aborted, summary, { retryable: true });
    if (status === 404 && details?.kind === "leases")
      return new QuorateError("KEY_NOT_FOUND", GrpcStatus.invalidArgument, summary);
    if (status === 404 && details?.kind === "namespaces") {
      return new QuorateError(
        "NOT_FOUND",
        GrpcStatus.notFound,
        `${summary}: create the namespace, or name another in the URL`,
      );
    }
    return new QuorateError("FAILED_PRECONDITION", GrpcStatus.failedPrecondition, summary);
  }
}

/** Whether a request may be retried after this HTTP status. 410 means that a watch's starting version is too old. */
function isTransient(status: number): boolean {
  return status === 408 || status === 410 || status === 429 || status >= 500;
}
