/**
 * Sends HTTP/1.1 requests over a pool of keep-alive connections. Unlike `fetch`, this client takes TLS settings,
 * follows no redirects, and reports whether a failed request may have reached the server.
 */

import { Agent, type IncomingHttpHeaders, type IncomingMessage, request } from "node:http";
import type { AgentOptions, Agent as SecureAgent } from "node:https";
import type { Scheduled } from "../../environment.ts";
import { nodeClock } from "./clock.ts";
import { sharedLookup } from "./host-addresses.ts";
import { type SecureAgentOptions, secureAgent } from "./secure-agent.ts";

const MAX_RESPONSE_BYTES = 64 * 1024 * 1024;
/**
 * The idle timeout of pooled connections. It is shorter than that of common proxies, so that a request is rarely sent
 * on a connection that is being closed.
 */
const IDLE_TIMEOUT_MS = 20_000;

/**
 * Disables TLS session resumption, because a resumed session does not verify the server's certificate, which may have
 * expired.
 */
export const NO_RESUMPTION: AgentOptions = { maxCachedSessions: 0 };

export interface HttpRequest {
  readonly method: string;
  readonly url: string | URL;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string | undefined;
  /** Limits the whole exchange, from the moment that the pool assigns a connection. */
  readonly timeoutMs: number;
  readonly signal?: AbortSignal | undefined;
  /** If true, the request does not keep the process alive. */
  readonly background?: boolean | undefined;
  /** Called when the pool assigns a connection. */
  readonly onConnection?: (() => void) | undefined;
}

export interface HttpResponse<Body = string> {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly body: Body;
}

/** A request that ended without a complete response. */
export class HttpFailure extends Error {
  override readonly name = "HttpFailure";
  /** Node's code, such as `ECONNREFUSED` or `CERT_HAS_EXPIRED`. A timeout is `ETIMEDOUT`, an abort `ABORT_ERR`. */
  readonly code: string;
  /** False if the server certainly did not receive the request. If true, the outcome is unknown. */
  readonly sent: boolean;

  constructor(cause: NodeJS.ErrnoException, sent: boolean) {
    // A host with several addresses fails with an AggregateError, which has no message.
    super(cause.message.trim() || cause.code, { cause });
    this.code = cause.code ?? "";
    this.sent = sent;
  }
}

export class HttpClient {
  readonly #plain: Agent;
  readonly #secure: SecureAgent;
  /** One callback for each queued or in-flight request, which fails that request. */
  readonly #pending = new Set<(error: Error) => void>();
  #isClosed = false;

  /** @param options TLS settings, and `maxSockets` per server */
  constructor(options: SecureAgentOptions = {}) {
    const pooled = { keepAlive: true, timeout: IDLE_TIMEOUT_MS, lookup: sharedLookup, ...options };
    this.#plain = new Agent(pooled);
    this.#secure = secureAgent({ ...pooled, ...NO_RESUMPTION });
  }

  /** Resolves with the response, whatever its status. Rejects with `HttpFailure`. */
  async request(options: HttpRequest): Promise<HttpResponse> {
    const response = await this.stream(options);
    let body = "";
    let bytes = 0;
    for await (const text of response.body) {
      body += text;
      bytes += Buffer.byteLength(text);
      if (bytes > MAX_RESPONSE_BYTES) {
        throw new HttpFailure(coded("EMSGSIZE", `the response exceeds ${MAX_RESPONSE_BYTES} bytes`), true);
      }
    }
    return { ...response, body };
  }

  /** Resolves when the headers arrive. The caller must iterate over `body`, which also fails with `HttpFailure`. */
  stream(options: HttpRequest): Promise<HttpResponse<AsyncIterable<string>>> {
    const { method, headers, signal, timeoutMs } = options;
    return new Promise((resolve, reject) => {
      if (this.#isClosed || signal?.aborted === true) throw new HttpFailure(aborted(), false);
      const url = new URL(options.url);
      const isSecure = url.protocol === "https:";
      const outgoing = request(url, { method, headers, agent: isSecure ? this.#secure : this.#plain });
      let sent = false;
      let incoming: IncomingMessage | undefined;
      let timer: Scheduled | undefined;
      const finish = (): void => {
        timer?.cancel();
        signal?.removeEventListener("abort", abort);
        this.#pending.delete(fail);
      };
      const fail = (error: Error): void => {
        if (!this.#pending.has(fail)) return;
        finish();
        reject(new HttpFailure(error, sent));
        if (incoming?.complete !== true) (incoming ?? outgoing).destroy(error);
      };
      const abort = (): void => fail(aborted());
      const send = (): void => {
        sent = true;
        outgoing.end(options.body);
      };
      const expire = (): void => fail(coded("ETIMEDOUT", `no response within ${Math.round(timeoutMs)} ms`));
      this.#pending.add(fail);
      signal?.addEventListener("abort", abort);
      outgoing.on("error", fail).once("close", finish);
      outgoing.once("socket", (socket) => {
        // `soon` lets a response that arrived during an event-loop stall be read before the request times out.
        timer = nodeClock.after(timeoutMs, () => nodeClock.soon(expire));
        if (this.#pending.has(fail)) options.onConnection?.();
        if (options.background === true) socket.unref();
        else socket.ref();
        if (socket.connecting) socket.once(isSecure ? "secureConnect" : "connect", send);
        else send();
      });
      outgoing.once("response", (response) => {
        incoming = response;
        resolve({ status: response.statusCode ?? 0, headers: response.headers, body: textOf(response) });
      });
    });
  }

  /** Aborts all requests and closes all connections. */
  close(): void {
    this.#isClosed = true;
    for (const fail of this.#pending) fail(aborted());
    this.#plain.destroy();
    this.#secure.destroy();
  }
}

async function* textOf(response: IncomingMessage): AsyncGenerator<string> {
  try {
    yield* response.setEncoding("utf8");
  } catch (error) {
    throw new HttpFailure(error as Error, true);
  }
}

function aborted(): Error {
  return coded("ABORT_ERR", "the request was aborted");
}

function coded(code: string, message: string): Error {
  return Object.assign(new Error(message), { code });
}
