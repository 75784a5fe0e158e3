/**
 * Performs one upload to or download from a DataNode, which closes the connection afterwards. `fetch` cannot be used,
 * because a DataNode sends an unsolicited `100 Continue`.
 */
import { once } from "node:events";
import { Agent, type ClientRequest, type IncomingMessage, request } from "node:http";
import type { Socket } from "node:net";
import { text } from "node:stream/consumers";
import type { OperationContext } from "../../../client/context/operation-context.ts";
import { secureAgent } from "../../../shared/node/secure-agent.ts";
import { connectionFailed, fromServer, UploadProgress, writeFailure } from "../remote.ts";
import { errorOf } from "./responses.ts";
import type { HdfsSettings } from "./settings.ts";

export class Transfer {
  readonly #server: string;
  readonly #settings: HdfsSettings;
  readonly #ctx: OperationContext;
  readonly #request: ClientRequest;
  readonly #response: Promise<IncomingMessage>;
  readonly #progress = new UploadProgress();
  #isSettled = false;
  /** Resumes an upload that waits for a chunk to be sent. */
  #resume: () => void = () => undefined;

  /** Resolves when the connection is open. Nothing has been sent by then, so another DataNode can be tried. */
  static async connect(method: string, url: URL, settings: HdfsSettings, ctx: OperationContext): Promise<Transfer> {
    const transfer = new Transfer(method, url, settings, ctx);
    const event = url.protocol === "https:" ? "secureConnect" : "connect";
    const connected = once(transfer.#request, "socket").then(([socket]) => once(socket as Socket, event));
    await transfer.#step(Promise.race([connected, transfer.#response]), settings.connectTimeoutMs);
    return transfer;
  }

  private constructor(method: string, url: URL, settings: HdfsSettings, ctx: OperationContext) {
    this.#server = `the DataNode ${url.origin}`;
    this.#settings = settings;
    this.#ctx = ctx;
    const agent = url.protocol === "https:" ? secureAgent(settings.tls) : new Agent();
    this.#request = request(url, { method, agent, headers: { "content-type": "application/octet-stream" } });
    this.#response = new Promise((resolve, reject) => this.#request.once("response", resolve).on("error", reject));
    const settle = (): void => {
      this.#isSettled = true;
      this.#resume();
    };
    this.#response.then(settle, settle);
  }

  async upload(chunks: AsyncIterable<Uint8Array> | Iterable<Uint8Array>): Promise<void> {
    const forget = this.#ctx.onEnd(() => this.#request.destroy());
    try {
      let sent = Promise.resolve();
      for await (const chunk of chunks) {
        // Waiting before the write, not after it, lets the source produce a chunk while the previous one is sent.
        if (!this.#isSettled) await this.#step(sent);
        // A response before the end of the body is never a success.
        if (this.#isSettled) throw await this.#rejection(await this.#step(this.#response));
        sent = this.#send(chunk);
      }
      if (!this.#isSettled) await this.#step(sent);
      if (this.#isSettled) throw await this.#rejection(await this.#step(this.#response));
      await this.#finish(201);
    } finally {
      forget();
      this.#request.destroy();
    }
  }

  /** Returns the response stream. The caller must destroy it. */
  download(): Promise<IncomingMessage> {
    return this.#finish(200);
  }

  async #finish(expectedStatus: number): Promise<IncomingMessage> {
    this.#request.end();
    const response = await this.#step(this.#response);
    // A proxy's maintenance page may have status 200 too.
    const isPage = expectedStatus === 200 && /^text\/|json/.test(response.headers["content-type"] ?? "");
    if (response.statusCode !== expectedStatus || isPage) throw await this.#rejection(response);
    return response;
  }

  async #rejection(response: IncomingMessage): Promise<unknown> {
    const { statusCode: status = 0, headers } = response;
    const error = errorOf(this.#server, { status, headers, body: await this.#step(text(response)) }, true);
    return this.#request.method === "PUT" ? writeFailure(error) : error;
  }

  /** Resolves when the socket no longer needs the chunk. `#response` reports a failure. */
  #send(chunk: Uint8Array): Promise<void> {
    return new Promise((resolve) => {
      this.#resume = resolve;
      const slices = this.#progress.slices(chunk);
      const writeNext = (error?: Error | null): void => {
        if (error) return;
        const { done, value } = slices.next();
        if (done) resolve();
        else this.#request.write(value, writeNext);
      };
      writeNext();
    });
  }

  async #step<T>(step: Promise<T>, timeoutMs = this.#settings.requestTimeoutMs): Promise<T> {
    try {
      return await fromServer(step, timeoutMs, this.#ctx, this.#progress);
    } catch (error) {
      this.#request.destroy();
      this.#ctx.throwIfDone();
      throw connectionFailed(this.#server, error);
    }
  }
}
