/**
 * A TCP proxy that cuts a connection after forwarding a given text. The server receives the statement, but its response
 * is lost.
 */
import { connect, createServer, type Server, type Socket } from "node:net";

export class CuttingProxy {
  readonly port: number;
  readonly #server: Server;
  readonly #sockets: Set<Socket>;

  private constructor(server: Server, sockets: Set<Socket>, port: number) {
    this.#server = server;
    this.#sockets = sockets;
    this.port = port;
  }

  /**
   * Starts a proxy in front of `serverPort`.
   *
   * @param cutAfter The text to look for. The first statement that contains it has its connection cut, and later
   * statements pass through.
   */
  static async open(serverPort: number, cutAfter: string): Promise<CuttingProxy> {
    const sockets = new Set<Socket>();
    let hasCut = false;
    const server = createServer((downstream) => {
      const upstream = connect({ host: "127.0.0.1", port: serverPort });
      for (const socket of [downstream, upstream]) {
        sockets.add(socket);
        socket.on("error", () => undefined);
        socket.on("close", () => {
          sockets.delete(socket);
          downstream.destroy();
          upstream.destroy();
        });
      }
      let dropsResponse = false;
      downstream.on("data", (bytes) => {
        upstream.write(bytes);
        if (hasCut || !bytes.includes(cutAfter)) return;
        hasCut = true;
        dropsResponse = true;
      });
      upstream.on("data", (bytes) => {
        if (dropsResponse) downstream.destroy();
        else downstream.write(bytes);
      });
    });
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
    const address = server.address();
    if (address === null || typeof address === "string") throw new Error("the proxy has no port");
    return new CuttingProxy(server, sockets, address.port);
  }

  async close(): Promise<void> {
    for (const socket of this.#sockets) socket.destroy();
    await new Promise((resolve) => this.#server.close(resolve));
  }
}
