/**
 * A gRPC client for one-off CLI requests, built on the library's channels. It tries the endpoints in the given order,
 * and never retries a write that may have been applied.
 *
 * A request is sent only after the connection is established, so an unreachable member is safely skipped, even for
 * writes. Once sent, a failed request is retried at the next endpoint only if it is safe to repeat, like a read.
 * Subcommands use this client instead of a `Store` when they query individual members or need the complete response.
 */

import { CallFailure, type Channel, type StreamEvents } from "../../client/connection/channel.ts";
import { storeErrors } from "../../client/connection/errors.ts";
import { grpcDialler } from "../../client/connection/grpc/grpc-dialler.ts";
import { withQuotaRemedy } from "../../client/connection/no-space.ts";
import { metadataOf } from "../../client/connection/remote/calls.ts";
import { classifyFailure } from "../../client/connection/remote/classify-failure.ts";
import { Credentials } from "../../client/connection/remote/credentials.ts";
import { explainOversize } from "../../client/connection/request-size.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { formatDuration } from "../../shared/arguments/duration.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import type { Method } from "../../shared/wire/methods.ts";
import type { Connection } from "../client-settings.ts";
import { callError } from "../failure.ts";
import type { Endpoint } from "./endpoints.ts";
import { responsesOf } from "./responses.ts";

/** The connection settings of a `ClusterClient`. `endpoints` must not be empty, and its entries are tried in order. */
export type ClientOptions = Pick<Connection, "endpoints" | "dialTimeoutMs" | "commandTimeoutMs" | "tls" | "user">;

/** What subcommands need of a client. */
export interface CommandClient
  extends Pick<ClusterClient, "endpoints" | "connect" | "call" | "exchange" | "download" | "close"> {
  withEndpoints(endpoints: readonly Endpoint[]): CommandClient;
}

/** Limits the retries of one call when another process takes over as the host of a shared data directory. */
const MAX_TAKEOVERS = 10;

export class ClusterClient {
  readonly #options: ClientOptions;
  readonly #credentials: Credentials;
  readonly #channels = new Map<string, Channel>();
  /** The index of the endpoint that most recently served a request. */
  #preferred = 0;

  constructor(options: ClientOptions, credentials: Credentials = new Credentials(options.user, nodeClock)) {
    this.#options = options;
    this.#credentials = credentials;
  }

  get endpoints(): readonly Endpoint[] {
    return this.#options.endpoints;
  }

  /**
   * Returns a client for other endpoints, with the same timeouts and credentials. The caller must close it separately.
   */
  withEndpoints(endpoints: readonly Endpoint[]): ClusterClient {
    return new ClusterClient({ ...this.#options, endpoints }, this.#credentials);
  }

  /** Connects to the first reachable endpoint, so that the next call's latency excludes connection setup. */
  async connect(): Promise<void> {
    await this.#withFailover(
      async () => undefined,
      // The only request is the login, which is safe to repeat.
      () => true,
    );
  }

  /**
   * Makes a unary call.
   * @throws QuorateError with the server's status and message, or with each endpoint's connection error
   */
  call<Request, Response>(method: Method<Request, Response>, request: Request): Promise<Response> {
    return this.#withFailover(
      (channel, token) => this.#callOnce(channel, token, method, request),
      () => method.repeatable,
    );
  }

  /** Sends one request on a new stream and returns the first response. Used for lease renewals. */
  exchange<Request, Response>(method: Method<Request, Response>, request: Request): Promise<Response> {
    return this.#withFailover(
      (channel, token) => this.#exchangeOnce(channel, token, method, request),
      () => method.repeatable,
    );
  }

  /**
   * Makes a server-streaming call with backpressure. If an endpoint becomes unavailable and the method is safe to
   * repeat, `consume` is called again with the next endpoint's responses.
   */
  download<Request, Response>(
    method: Method<Request, Response>,
    request: Request,
    consume: (responses: AsyncIterable<Response>) => Promise<void>,
  ): Promise<void> {
    const { commandTimeoutMs } = this.#options;
    return this.#withFailover(
      (channel, token) => consume(responsesOf(channel, method, request, metadataOf(token, false), commandTimeoutMs)),
      () => method.repeatable,
    );
  }

  close(): void {
    for (const channel of this.#channels.values()) channel.close();
    this.#channels.clear();
  }

  /** Tries the call at each endpoint in turn, until it succeeds or fails in a way that must not be retried. */
  async #withFailover<T>(
    send: (channel: Channel, token: string) => Promise<T>,
    isRepeatable: () => boolean,
  ): Promise<T> {
    const failures: string[] = [];
    let lastError: QuorateError | null = null;
    const attempts = [...this.#endpointsInOrder()];
    for (const { endpoint, index } of attempts) {
      const channel = await this.#dial(endpoint);
      if (channel instanceof CallFailure) {
        failures.push(channel.message);
        continue;
      }
      try {
        const response = await this.#withToken(channel, send);
        this.#preferred = index;
        return response;
      } catch (error) {
        if (!(error instanceof QuorateError)) throw error;
        lastError = this.#explainTimeout(error, endpoint);
        if (error.status !== GrpcStatus.unavailable) throw lastError;
        const isSafe = isRepeatable() || (error instanceof CallFailure && !error.mayHaveArrived);
        if (endpoint.dial !== undefined && isSafe && attempts.length <= MAX_TAKEOVERS)
          attempts.push({ endpoint, index });
        else if (!isRepeatable()) throw lastError;
      }
    }
    throw lastError ?? unreachableError(failures);
  }

  async #withToken<T>(channel: Channel, send: (channel: Channel, token: string) => Promise<T>): Promise<T> {
    const logIn = (): Promise<string> =>
      this.#credentials.tokenFor({ channel }, UNLIMITED, this.#options.commandTimeoutMs);
    const token = await logIn();
    try {
      return await send(channel, token);
    } catch (error) {
      // The token was missing or has expired. The request had no effect, so it is safe to retry after logging in.
      if (!(error instanceof CallFailure) || classifyFailure(error).remedy !== "token") throw error;
      this.#credentials.onTokenRejected(token, error);
      return await send(channel, await logIn());
    }
  }

  /**
   * Rewrites a client-side timeout to name the endpoint and a remedy. Errors from the server keep their own message.
   */
  #explainTimeout(error: QuorateError, endpoint: Endpoint): QuorateError {
    if (error.code === "OUTCOME_UNKNOWN" && error.cause instanceof CallFailure)
      return storeErrors.outcomeUnknown("the write", this.#explainTimeout(error.cause, endpoint));
    if (error.code !== "DEADLINE_EXCEEDED" || error.message.startsWith("etcdserver")) return error;
    const { commandTimeoutMs } = this.#options;
    return noResponseError(endpoint, commandTimeoutMs, error);
  }

  async #callOnce<Request, Response>(
    channel: Channel,
    token: string,
    method: Method<Request, Response>,
    request: Request,
  ): Promise<Response> {
    const { commandTimeoutMs: timeoutMs } = this.#options;
    try {
      return await channel.call(method, request, { timeoutMs, metadata: metadataOf(token, false) });
    } catch (error) {
      if (!(error instanceof CallFailure)) throw error;
      const failure = withQuotaRemedy(error);
      if (!method.repeatable && classifyFailure(error).mayTakeEffect)
        throw storeErrors.outcomeUnknown("the write", failure);
      throw explainOversize(failure, method, request);
    }
  }

  async #exchangeOnce<Request, Response>(
    channel: Channel,
    token: string,
    method: Method<Request, Response>,
    request: Request,
  ): Promise<Response> {
    const { promise, resolve, reject } = Promise.withResolvers<Response>();
    const events: StreamEvents<Response> = {
      reply: resolve,
      ended: (error) =>
        reject(error ?? callError("the member closed the stream without a response", GrpcStatus.unavailable)),
    };
    const stream = channel.open(method, events, metadataOf(token, false));
    const { commandTimeoutMs } = this.#options;
    const onTimeout = (): void =>
      reject(new CallFailure("DEADLINE_EXCEEDED", GrpcStatus.deadlineExceeded, "", { mayHaveArrived: true }));
    const timer = setTimeout(onTimeout, commandTimeoutMs);
    stream.send(request);
    try {
      return await promise;
    } finally {
      clearTimeout(timer);
      stream.cancel();
    }
  }

  *#endpointsInOrder(): Generator<{ readonly endpoint: Endpoint; readonly index: number }> {
    const first = this.#preferred;
    for (let i = 0; i < this.endpoints.length; i++) {
      const index = (first + i) % this.endpoints.length;
      const endpoint = this.endpoints[index];
      if (endpoint !== undefined) yield { endpoint, index };
    }
  }

  /** Returns an established connection to the endpoint, or the connection error. */
  async #dial(endpoint: Endpoint): Promise<Channel | CallFailure> {
    const { authority } = endpoint;
    const cached = this.#channels.get(authority);
    if (cached !== undefined) return cached;
    const { dialTimeoutMs, tls } = this.#options;
    try {
      const channel = await (endpoint.dial?.() ??
        grpcDialler(endpoint, tls === null ? {} : { tls }).dial(dialTimeoutMs));
      this.#channels.set(authority, channel);
      channel.onLost(() => this.#channels.delete(authority));
      return channel;
    } catch (error) {
      if (error instanceof CallFailure) return error;
      throw error;
    }
  }
}

/** A deadline that never expires, because the login has its own timeout. */
const UNLIMITED = { race: <T>(promise: Promise<T>): Promise<T> => promise };

function unreachableError(failures: readonly string[]): QuorateError {
  return callError(
    `cannot reach the cluster: ${failures.join("; ")} (is it running? set --endpoints or QUORATE_ENDPOINTS)`,
    GrpcStatus.unavailable,
  );
}

function noResponseError(endpoint: Endpoint, timeoutMs: number, cause: unknown): QuorateError {
  const message = `no response from ${endpoint.text} within ${formatDuration(timeoutMs)}: check for a leader with quorate endpoint status, or increase --command-timeout`;
  return callError(message, GrpcStatus.deadlineExceeded, cause);
}
