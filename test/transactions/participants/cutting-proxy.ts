/** A door before a server that closes when a certain text has gone through: the server has it, its answer is lost. */
import { connect, createServer, type Server, type Socket } from "node:net";

export class LossyDoor {
  readonly port: number;
  readonly #server: Server;
  readonly #sockets: Set<Socket>;

  private constructor(server: Server, sockets: Set<Socket>, port: number) {
    this.#server = server;
    this.#sockets = sockets;
    this.port = port;
  }

  /** @param until the first statement with it ends its connection; later ones go through */
  static async open(to: number, until: string): Promise<LossyDoor> {
    const sockets = new Set<Socket>();
    let hasClosed = false;
    const server = createServer((near) => {
      const far = connect({ host: "127.0.0.1", port: to });
      for (const socket of [near, far]) {
        sockets.add(socket);
        socket.on("error", () => undefined);
        socket.on("close", () => {
          sockets.delete(socket);
          near.destroy();
          far.destroy();
        });
      }
      let isDeaf = false;
      near.on("data", (bytes) => {
        far.write(bytes);
        if (hasClosed || !bytes.includes(until)) return;
        hasClosed = true;
        isDeaf = true;
      });
      far.on("data", (bytes) => {
        if (isDeaf) near.destroy();
        else near.write(bytes);
      });
    });
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
    const address = server.address();
    if (address === null || typeof address === "string") throw new Error("the door has no port");
    return new LossyDoor(server, sockets, address.port);
  }

  async close(): Promise<void> {
    for (const socket of this.#sockets) socket.destroy();
    await new Promise((resolve) => this.#server.close(resolve));
  }
}
