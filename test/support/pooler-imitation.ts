/** A TCP proxy on loopback that fails logins and statements as the poolers of hosted PostgreSQL do. It has no TLS. */
import { once } from "node:events";
import { connect, createServer, type Socket } from "node:net";
import { freePort } from "./ports.ts";

export interface ErrorFields {
  readonly code: string;
  readonly message: string;
}

/** `queue` accepts the login and holds the first statement until `admit`. `hold` holds the login itself. */
export type Login = "accept" | "queue" | "hold" | "drop" | ErrorFields;

const READY_FOR_QUERY = Buffer.from("Z\0\0\0\x05I");

function errorResponse({ code, message }: ErrorFields): Buffer {
  const response = Buffer.from(`E\0\0\0\0SFATAL\0C${code}\0M${message}\0\0`);
  response.writeInt32BE(response.length - 1, 1);
  return response;
}

export class PoolerImitation implements Disposable {
  readonly port: number;
  /** Decides what happens to each new connection. */
  onLogin: () => Login = () => "accept";
  /** Returns an error to replace the response with, although the server runs the statement. The connection stays open. */
  onStatement: (request: Buffer) => ErrorFields | undefined = () => undefined;
  logins = 0;
  readonly #listener = createServer({ noDelay: true }, (client) => this.#accept(client));
  readonly #serverPort: number;
  readonly #hidesProcessId: boolean;
  readonly #clients = new Set<Socket>();
  readonly #queued = new Set<Socket>();

  /** @param hidesProcessId whether clients can tell that there is a pooler */
  static async start(serverPort: number, hidesProcessId = true): Promise<PoolerImitation> {
    const pooler = new PoolerImitation(await freePort(), serverPort, hidesProcessId);
    await once(pooler.#listener.listen(pooler.port, "127.0.0.1"), "listening");
    return pooler;
  }

  private constructor(port: number, serverPort: number, hidesProcessId: boolean) {
    this.port = port;
    this.#serverPort = serverPort;
    this.#hidesProcessId = hidesProcessId;
  }

  get url(): string {
    return `postgres://quorate@127.0.0.1:${this.port}/postgres`;
  }

  /** Accepts logins again, and serves the connections that wait. */
  admit(): void {
    this.onLogin = () => "accept";
    for (const client of this.#queued) client.resume();
    this.#queued.clear();
  }

  disconnect(isChosen: () => boolean = () => true): void {
    for (const client of this.#clients) if (isChosen()) client.destroy();
  }

  [Symbol.dispose](): void {
    this.#listener.close();
    this.disconnect();
  }

  #accept(client: Socket): void {
    this.logins++;
    this.#clients.add(client);
    client.on("error", () => undefined).on("close", () => this.#clients.delete(client));
    const login = this.onLogin();
    if (login === "drop") return void client.once("data", () => client.destroy());
    if (typeof login === "object") return void client.once("data", () => client.end(errorResponse(login)));
    const server = connect({ host: "127.0.0.1", port: this.#serverPort, noDelay: true });
    server.on("error", () => undefined).on("close", () => client.destroy());
    client.on("close", () => server.destroy());
    const wait = (): void => void this.#queued.add(client.pause());
    let [isLoggedIn, failure] = [false, undefined as ErrorFields | undefined];
    client.on("data", (bytes: Buffer) => {
      failure ??= isLoggedIn ? this.onStatement(bytes) : undefined;
      server.write(bytes);
    });
    if (login === "hold") wait();
    server.on("data", (bytes: Buffer) => {
      const isLast = bytes.subarray(-6, -1).equals(READY_FOR_QUERY.subarray(0, -1));
      if (!isLoggedIn) {
        const keyData = bytes.indexOf("K\0\0\0\x0c");
        if (keyData >= 0 && this.#hidesProcessId) bytes.writeInt32BE(1, keyData + 5);
        isLoggedIn = isLast;
        if (isLast && login === "queue" && this.onLogin() !== "accept") wait();
      }
      if (failure === undefined) return void client.write(bytes);
      if (!isLast) return;
      client.write(Buffer.concat([errorResponse(failure), READY_FOR_QUERY]));
      failure = undefined;
    });
  }
}
