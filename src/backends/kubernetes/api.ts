/** Sends authenticated JSON requests and watches to one API server. */
import type { AgentOptions } from "node:https";
import { text } from "node:stream/consumers";
import { hasCode, OperationContext } from "../../client/context/operation-context.ts";
import { unavailable } from "../../client/drivers/errors.ts";
import { clientClosed } from "../../client/session/errors.ts";
import type { Scheduled } from "../../environment.ts";
import type { QuorateError } from "../../errors.ts";
import { MAX_TIMER_MS } from "../../shared/arguments/times.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import { HttpFailure, type HttpRequest, type HttpResponse } from "../../shared/node/http-client.ts";
import type { ClusterConfig } from "./config.ts";
import { Credentials } from "./credentials.ts";
import type { ClientLibrary } from "./library.ts";
import { Pools } from "./pools.ts";
import { foreignResponse, objectOf, refusal } from "./responses.ts";

const REQUEST_TIMEOUT_MS = 10_000;
const CREDENTIALS_TIMEOUT_MS = 60_000;
/** The server ends each watch after this time. One that lasts twice as long has a connection that died silently. */
const WATCH_SECONDS = 5;
/**
 * For this long after a connection failure, a 401 or 403 response to credentials that worked before is treated as an
 * outage. A starting API server rejects valid requests until it has loaded roles and service accounts.
 */
const STARTUP_GRACE_MS = 30_000;
/** Limits `Retry-After`, so that a standby notices soon that an outage has ended. */
const MAX_RETRY_AFTER_MS = 5_000;

export interface ApiResponse<T> {
  readonly object: T;
  /** The server's wall clock in ms, rounded down to a second. NaN if it sent none. */
  readonly date: number;
}

export interface WatchEvent<T> {
  readonly type: "ADDED" | "MODIFIED" | "DELETED" | "BOOKMARK" | "ERROR";
  readonly object: T;
}

export interface RequestOptions {
  readonly signal?: AbortSignal;
  /** Marks a part of a renewal. It has no time limit but `signal`, and is not repeated, because renewals overlap. */
  readonly renewal?: { readonly overdue: boolean };
  /** Called if the request is sent a second time. The first may still take effect later. */
  readonly onRepeat?: () => void;
}

type Attempt = Pick<HttpRequest, "method" | "body" | "signal" | "timeoutMs" | "onConnection">;

export class Api {
  readonly #config: ClusterConfig;
  readonly #credentials: Credentials;
  readonly #pools = new Pools();
  #isClosed = false;
  #wasAuthorized = false;
  #failedAt = -Infinity;
  /** The end of the last `Retry-After`. Reads wait for it, and each acquisition starts with one. */
  #pausedUntil = -Infinity;

  constructor(library: ClientLibrary, config: ClusterConfig) {
    this.#config = config;
    this.#credentials = new Credentials(library, config);
  }

  /**
   * Sends a request, which must be safe to repeat.
   * @throws QuorateError `CONFLICT` for status 409, `KEY_NOT_FOUND` for a missing Lease, and others
   */
  async request<T>(
    method: string,
    path: string,
    content?: object,
    options: RequestOptions = {},
  ): Promise<ApiResponse<T>> {
    const { signal, renewal } = options;
    const request = { method, body: content && JSON.stringify(content), timeoutMs: REQUEST_TIMEOUT_MS };
    if (renewal !== undefined)
      return await this.#send(path, { ...request, signal, timeoutMs: MAX_TIMER_MS }, renewal.overdue, true);
    if (method === "GET" && nodeClock.now() < this.#pausedUntil) {
      using ctx = new OperationContext(nodeClock, signal && { signal });
      await ctx.sleep(this.#pausedUntil - nodeClock.now(), { background: true });
    }
    return await this.#sendHedged(path, request, options);
  }

  /** Yields the events of a watch until the server ends it. */
  async *watch<T>(query: string, signal: AbortSignal): AsyncGenerator<WatchEvent<T>> {
    const path = `${query}&watch=true&allowWatchBookmarks=true&timeoutSeconds=${WATCH_SECONDS}`;
    const [tls, request] = await this.#prepare(path, { method: "GET", signal, timeoutMs: 2 * WATCH_SECONDS * 1_000 });
    using pool = this.#pools.forWatch(tls);
    try {
      const response = await pool.client.stream(request);
      if (response.status !== 200) throw this.#refusal({ ...response, body: await text(response.body) }, true);
      let partial = "";
      for await (const part of response.body) {
        const lines = (partial + part).split("\n");
        partial = lines.pop() ?? "";
        for (const line of lines.filter(Boolean)) {
          const event = JSON.parse(line) as WatchEvent<T & { kind?: string }> | null;
          if (event?.object?.kind === undefined) throw foreignResponse(this.#config, 200);
          yield event;
        }
      }
      if (partial !== "") throw foreignResponse(this.#config, 200);
    } catch (error) {
      if (error instanceof SyntaxError) throw foreignResponse(this.#config, 200);
      throw error instanceof HttpFailure ? this.#failure(error) : error;
    }
  }

  close(): void {
    this.#isClosed = true;
    this.#pools.close();
  }

  /** Sends a request, and again on another connection if it gets no response in time. The first response counts. */
  #sendHedged<T>(path: string, request: Attempt, { signal, onRepeat }: RequestOptions): Promise<ApiResponse<T>> {
    const { promise, resolve, reject } = Promise.withResolvers<ApiResponse<T>>();
    const stop = new AbortController();
    const abort = (): void => stop.abort();
    let timer: Scheduled | undefined;
    let inFlight = 0;
    let isRepeated = false;
    const send = (): void => {
      inFlight++;
      this.#send<T>(path, { ...request, signal: stop.signal, onConnection }, isRepeated).then(
        resolve,
        (error: Error) => {
          if (--inFlight === 0 || !(error.cause instanceof HttpFailure)) reject(error);
        },
      );
    };
    const onConnection = (): void => {
      timer ??= nodeClock.after(this.#pools.suspectMs, () => {
        isRepeated = true;
        onRepeat?.();
        send();
      });
    };
    if (signal?.aborted) abort();
    signal?.addEventListener("abort", abort);
    send();
    return promise.finally(() => {
      timer?.cancel();
      signal?.removeEventListener("abort", abort);
      if (isRepeated) abort();
    });
  }

  async #send<T>(path: string, attempt: Attempt, isUrgent: boolean, isRenewal = false): Promise<ApiResponse<T>> {
    for (let isRetry = false; ; isRetry = true) {
      const [tls, request] = await this.#prepare(path, attempt);
      const response = await this.#pools.request(tls, request, isUrgent, isRenewal).catch((error: unknown) => {
        throw this.#failure(error);
      });
      const object = response.status < 300 ? objectOf(response.body) : null;
      // Only a deletion succeeds with a Status.
      if (object !== null && (object.kind !== "Status" || attempt.method === "DELETE")) {
        this.#wasAuthorized = true;
        return { object: object as T, date: Date.parse(response.headers.date ?? "") };
      }
      const error = this.#refusal(response);
      if (response.status !== 401 || isRetry) throw error;
    }
  }

  async #prepare(path: string, attempt: Attempt): Promise<[AgentOptions, HttpRequest]> {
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
      "content-length": String(Buffer.byteLength(attempt.body ?? "")),
      "user-agent": "quorate",
    };
    return [credentials.tls, { ...attempt, url: this.#config.cluster.server + path, headers, background: true }];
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

  #refusal({ status, headers, body }: HttpResponse, isWatch = false): QuorateError {
    const retryAfterMs = Math.min(Number(headers["retry-after"]) * 1_000, MAX_RETRY_AFTER_MS);
    if (retryAfterMs > 0) this.#pausedUntil = nodeClock.now() + retryAfterMs;
    if (status === 401) this.#credentials.invalidate();
    const object = objectOf(body);
    const isDenial = status === 401 || status === 403;
    // While connecting, the denial of an authenticating proxy is reported like the server's own.
    if (status < 400 || (object?.kind !== "Status" && (this.#wasAuthorized || !isDenial))) {
      // The server behind the proxy may be restarting.
      if (status >= 500) this.#failedAt = nodeClock.now();
      return foreignResponse(this.#config, status);
    }
    const error = refusal(this.#config, status, object);
    const mayBeStarting = this.#wasAuthorized && nodeClock.now() - this.#failedAt < STARTUP_GRACE_MS;
    // The read before a watch has just succeeded, so its token has expired since. The next request loads a new one.
    return (isDenial && mayBeStarting) || (isWatch && status === 401) ? unavailable(error.message, error) : error;
  }
}
