/**
 * The network between one client and the members: a proxy in front of each member, for this client alone. A cut is silent,
 * as in `proxied-links.ts`: bytes stop without a reset, and go on when it heals.
 */
import { connect, createServer, type Server, type Socket } from "node:net";

export class ClientLinks {
  /** To be used instead of the members' own, in the same order. */
  readonly endpoints: string[] = [];
  readonly #servers: Server[] = [];
  readonly #connections = new Set<Connection>();
  readonly #cut = new Set<number>();

  /** @param members host:port of each */
  static async open(members: readonly string[]): Promise<ClientLinks> {
    const links = new ClientLinks();
    for (const [index, member] of members.entries()) links.endpoints.push(await links.#startProxy(index, member));
    return links;
  }

  /** Between the client and the member at an index; without one: all. */
  cut(member?: number): void {
    for (const index of this.#servers.keys()) if (member === undefined || member === index) this.#cut.add(index);
    this.#applyLinkState();
  }

  heal(): void {
    this.#cut.clear();
    this.#applyLinkState();
  }

  async close(): Promise<void> {
    for (const connection of this.#connections) connection.destroy();
    await Promise.all(this.#servers.map((server) => new Promise((resolve) => server.close(resolve))));
  }

  async #startProxy(index: number, member: string): Promise<string> {
    const port = Number(member.split(":").at(-1));
    const server = createServer((clientSocket) => {
      const connection = new Connection(clientSocket, port, () => !this.#cut.has(index));
      this.#connections.add(connection);
      connection.onClosed = () => this.#connections.delete(connection);
      connection.applyLinkState();
    });
    this.#servers.push(server);
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    server.once("error", reject);
    server.listen(0, "127.0.0.1", resolve);
    await promise;
    const address = server.address();
    if (address === null || typeof address === "string") throw new Error("the proxy has no port");
    return `127.0.0.1:${address.port}`;
  }

  #applyLinkState(): void {
    for (const connection of this.#connections) connection.applyLinkState();
  }
}

class Connection {
  readonly #clientSocket: Socket;
  readonly #port: number;
  readonly #isOpen: () => boolean;
  #memberSocket: Socket | null = null;
  #ended = false;
  onClosed: () => void = () => undefined;

  constructor(clientSocket: Socket, port: number, isOpen: () => boolean) {
    this.#clientSocket = clientSocket;
    this.#port = port;
    this.#isOpen = isOpen;
    clientSocket.setNoDelay(true);
    clientSocket.pause();
    this.#propagateClose(clientSocket);
  }

  /** Brings both flows in line with the cut of this moment. */
  applyLinkState(): void {
    const open = this.#isOpen();
    // That one side has closed is news that does not pass a cut.
    if (this.#ended && open) return this.destroy();
    if (this.#memberSocket === null && open) this.#memberSocket = this.#dial();
    for (const socket of [this.#clientSocket, this.#memberSocket]) {
      if (open) socket?.resume();
      else socket?.pause();
    }
  }

  destroy(): void {
    this.#clientSocket.destroy();
    this.#memberSocket?.destroy();
    this.onClosed();
  }

  #dial(): Socket {
    const memberSocket = connect({ host: "127.0.0.1", port: this.#port, noDelay: true });
    this.#forward(this.#clientSocket, memberSocket);
    this.#forward(memberSocket, this.#clientSocket);
    this.#propagateClose(memberSocket);
    return memberSocket;
  }

  #forward(source: Socket, sink: Socket): void {
    source.on("data", (chunk) => {
      if (!sink.write(chunk)) source.pause();
    });
    sink.on("drain", () => {
      if (this.#isOpen()) source.resume();
    });
  }

  #propagateClose(socket: Socket): void {
    socket.on("error", () => undefined);
    socket.on("close", () => {
      this.#ended = true;
      this.applyLinkState();
    });
  }
}
