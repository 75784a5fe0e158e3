/** TCP proxies on the loopback interface, through which a demonstration breaks its clients' connections. */
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Server, type Socket } from "node:net";

export class Network implements Disposable {
  readonly #listeners: Server[] = [];
  readonly #sockets = new Set<Socket>();
  #state: "up" | "partitioned" | "losing responses" = "up";
  #trigger: string | null = null;

  /** Returns a URL that reaches the server at `url` through this network. */
  async route(url: string): Promise<string> {
    const { hostname: host, port } = new URL(url);
    const listener = createServer({ noDelay: true }, (client) => {
      if (this.#state === "partitioned") client.destroy();
      else this.#join(client, connect({ host, port: Number(port), noDelay: true }));
    });
    this.#listeners.push(listener);
    await once(listener.listen(0, "127.0.0.1"), "listening");
    return `http://127.0.0.1:${(listener.address() as AddressInfo).port}`;
  }

  /** Breaks all connections, including new ones, until `heal()`. */
  partition(): void {
    this.#state = "partitioned";
    this.#disconnect();
  }

  /** Delivers the next request that contains `text`, and from then on discards all responses, until `heal()`. */
  loseResponsesAfter(text: string): void {
    this.#trigger = text;
  }

  /** Ends the fault. Open connections are closed, since they may have lost bytes. */
  heal(): void {
    this.#state = "up";
    this.#trigger = null;
    this.#disconnect();
  }

  [Symbol.dispose](): void {
    for (const listener of this.#listeners) listener.close();
    this.#disconnect();
  }

  #join(client: Socket, server: Socket): void {
    for (const socket of [client, server]) {
      this.#sockets.add(socket);
      // "close" follows every error.
      socket.on("error", () => undefined);
      socket.on("close", () => {
        this.#sockets.delete(socket);
        client.destroy();
        server.destroy();
      });
    }
    client.on("data", (bytes: Buffer) => {
      if (this.#trigger !== null && bytes.includes(this.#trigger)) this.#state = "losing responses";
      server.write(bytes);
    });
    server.on("data", (bytes: Buffer) => {
      if (this.#state === "up") client.write(bytes);
    });
  }

  #disconnect(): void {
    for (const socket of this.#sockets) socket.destroy();
  }
}
