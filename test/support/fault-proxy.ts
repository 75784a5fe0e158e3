/** A TCP proxy on loopback that injects network faults. It does not parse the protocol, so it also works with TLS. */
import { once } from "node:events";
import { connect, createServer, type Server, type Socket } from "node:net";
import { freePort } from "./ports.ts";

export class FaultProxy implements Disposable {
  readonly port: number;
  readonly #listener: Server;
  readonly #sockets = new Set<Socket>();
  /** Deliveries that `freeze()` holds back, in order. Null unless frozen. */
  #backlog: (() => void)[] | null = null;
  #freezeTrigger: string | null = null;
  #responsesUntilLoss = Infinity;
  #lostResponses = 0;

  /** Starts a proxy in front of `serverPort` of 127.0.0.1. It listens on `port`, by default a free one. */
  static async start(serverPort: number, port?: number): Promise<FaultProxy> {
    const proxy = new FaultProxy(port ?? (await freePort()), serverPort);
    await once(proxy.#listener.listen(proxy.port, "127.0.0.1"), "listening");
    return proxy;
  }

  private constructor(port: number, serverPort: number) {
    this.port = port;
    const options = { allowHalfOpen: true, noDelay: true };
    this.#listener = createServer(options, (client) => {
      this.#join(client, connect({ ...options, host: "127.0.0.1", port: serverPort }));
    });
  }

  /** The number of responses that `loseResponse()` has discarded. */
  get lostResponses(): number {
    return this.#lostResponses;
  }

  /** Stops forwarding, as in a partition. Connections stay open, and new ones are accepted but get no response. */
  freeze(): void {
    this.#backlog ??= [];
  }

  /** Forwards the next request that contains `text`, then freezes. */
  freezeAfter(text: string): void {
    this.#freezeTrigger = text;
  }

  /** Discards the `nth` chunk that the server sends from now on, and closes that connection. */
  loseResponse(nth = 1): void {
    this.#responsesUntilLoss = nth;
  }

  /** Closes all open connections. Clients can reconnect. */
  disconnect(): void {
    for (const socket of this.#sockets) socket.destroy();
  }

  /** Cancels pending faults and delivers what was sent while frozen, as TCP retransmission would. */
  heal(): void {
    const backlog = this.#backlog ?? [];
    this.#backlog = null;
    this.#freezeTrigger = null;
    this.#responsesUntilLoss = Infinity;
    for (const delivery of backlog) delivery();
  }

  [Symbol.dispose](): void {
    this.#listener.close();
    this.disconnect();
  }

  #join(client: Socket, server: Socket): void {
    this.#forwardClosing(client, server);
    this.#forwardClosing(server, client);
    client.on("data", (bytes: Buffer) => {
      this.#deliver(() => server.write(bytes));
      if (this.#freezeTrigger !== null && bytes.includes(this.#freezeTrigger)) this.freeze();
    });
    server.on("data", (bytes: Buffer) => {
      if (--this.#responsesUntilLoss === 0) {
        this.#lostResponses++;
        client.destroy();
        server.destroy();
      } else {
        this.#deliver(() => client.write(bytes));
      }
    });
  }

  #forwardClosing(from: Socket, to: Socket): void {
    this.#sockets.add(from);
    from.on("end", () => this.#deliver(() => to.end()));
    from.on("error", () => this.#deliver(() => to.destroy()));
    from.on("close", () => this.#sockets.delete(from));
  }

  #deliver(delivery: () => void): void {
    if (this.#backlog === null) delivery();
    else this.#backlog.push(delivery);
  }
}
