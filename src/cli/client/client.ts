/**
 * Single calls as a person makes them, over the library's channels: several endpoints in the order given, no retries that
 * could repeat a write.
 *
 * An endpoint is used only once its connection stands, so a member that is down costs nothing but the attempt, for
 * writes too. After that a call that broke is repeated at the next endpoint only if it is a read. Verbs that ask each
 * member for itself, or want a reply with all that is in it, cannot use a store.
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
import type { Method } from "../../shared/wire/methods.ts";
import type { Connection } from "../client-settings.ts";
import { callError } from "../failure.ts";
import type { Endpoint } from "./endpoints.ts";
import { responsesOf } from "./responses.ts";

/** At least one endpoint; tried in this order. */
export type ClientOptions = Pick<Connection, "endpoints" | "dialTimeoutMs" | "commandTimeoutMs" | "tls" | "user">;

/** How many changes of a shared data directory's host one call follows. */
const MAX_TAKEOVERS = 10;

export class ClusterClient {
  readonly #options: ClientOptions;
  readonly #credentials: Credentials;
  readonly #channels = new Map<string, Channel>();
  /** Index of the endpoint that worked last. */
  #preferred = 0;

  constructor(options: ClientOptions, credentials: Credentials = new Credentials(options.user)) {
    this.#options = options;
    this.#credentials = credentials;
  }

  get endpoints(): readonly Endpoint[] {
    return this.#options.endpoints;
  }

  /** A client with the same limits, for the same user, with other endpoints. Close it separately. */
  withEndpoints(endpoints: readonly Endpoint[]): ClusterClient {
    return new ClusterClient({ ...this.#options, endpoints }, this.#credentials);
  }

  /** Connects to the first endpoint that can be reached, so that the next call costs only itself. */
  async connect(): Promise<void> {
    await this.#withFailover(
      async () => undefined,
      () => false,
    );
  }

  /** @throws QuorateError with the server's status and text, or with what went wrong at each endpoint */
  call<Request, Response>(method: Method<Request, Response>, request: Request): Promise<Response> {
    return this.#withFailover(
      (channel, token) => this.#callOnce(channel, token, method, request),
      () => method.repeatable,
    );
  }

  /** One request and its reply over a stream of its own, which is how leases are renewed. */
  exchange<Request, Response>(method: Method<Request, Response>, request: Request): Promise<Response> {
    return this.#withFailover(
      (channel, token) => this.#exchangeOnce(channel, token, method, request),
      () => method.repeatable,
    );
  }

  /** A server-streaming call with backpressure. If an endpoint fails, `consume` starts again with the next one. */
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

  /** Makes a call at one endpoint after the other, until it is answered or may not be repeated. */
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
      // Nothing was done: the token has ended, or there was none.
      if (!(error instanceof CallFailure) || classifyFailure(error).remedy !== "token") throw error;
      this.#credentials.onTokenRejected(token, error);
      return await send(channel, await logIn());
    }
  }

  /** A member says in its own words what it refuses; that it says nothing is said here. */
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

  /** A connection that stands, or why there is none. */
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

/** The login has its own timeout. */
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
