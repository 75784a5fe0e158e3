/** A forward proxy on loopback, which reaches only loopback, whatever host a request names. */
import { once } from "node:events";
import { createServer, type IncomingMessage, request } from "node:http";
import { type AddressInfo, connect, type Socket } from "node:net";

export class ForwardProxy {
  /** The method and target of each request. */
  readonly requests: string[] = [];
  readonly tunnels = new Set<Socket>();
  /** The required `user:password`. */
  credentials: string | undefined;
  /** Replaces the opening of a tunnel. */
  onTunnel: ((socket: Socket) => void) | undefined;
  readonly #server = createServer();

  static async start(): Promise<ForwardProxy> {
    const proxy = new ForwardProxy();
    await once(proxy.#server.listen(0, "127.0.0.1"), "listening");
    return proxy;
  }

  private constructor() {
    this.#server.on("request", (incoming, response) => {
      if (!this.#admit(incoming)) return void response.writeHead(407).end();
      const { port, pathname, search } = new URL(incoming.url ?? "");
      const { method, headers } = incoming;
      const outgoing = request({ host: "127.0.0.1", port, path: pathname + search, method, headers, agent: false });
      outgoing.on("response", (reply) => reply.pipe(response.writeHead(reply.statusCode ?? 502, reply.headers)));
      incoming.pipe(outgoing.on("error", () => response.writeHead(502).end()));
    });
    this.#server.on("connect", (incoming, near: Socket) => {
      this.tunnels.add(near);
      near.on("error", () => undefined).on("close", () => this.tunnels.delete(near));
      if (!this.#admit(incoming)) return void near.end("HTTP/1.1 407 Proxy Authentication Required\r\n\r\n");
      if (this.onTunnel) return this.onTunnel(near.on("end", () => near.end()).resume());
      const refuse = () => near.end("HTTP/1.1 503 Service Unavailable\r\n\r\n");
      const far = connect(Number(incoming.url?.split(":").at(-1)), "127.0.0.1", () => {
        far.off("error", refuse).on("error", () => near.destroy());
        near.write("HTTP/1.1 200 OK\r\n\r\n");
        near.pipe(far).pipe(near);
      }).on("error", refuse);
      near.on("close", () => far.destroy());
    });
  }

  get url(): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  #admit({ method, url, headers }: IncomingMessage): boolean {
    this.requests.push(`${method} ${url}`);
    return this.credentials === undefined || headers["proxy-authorization"] === `Basic ${btoa(this.credentials)}`;
  }

  [Symbol.dispose](): void {
    this.#server.close().closeAllConnections();
    for (const socket of this.tunnels) socket.destroy();
  }
}
