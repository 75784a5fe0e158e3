/** Proxies for the controller listeners of a cluster. They cut a node off from the quorum, while clients still reach it. */
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Server, type Socket } from "node:net";

export class ControllerNetwork implements Disposable {
  readonly #listeners: Server[] = [];
  /** The IDs of the nodes at the ends of each connection. */
  readonly #links = new Map<Socket, (number | null)[]>();
  #isolated: number | null = null;

  /** Returns the port of a new proxy for a node's controller. */
  async add(id: number, port: number): Promise<number> {
    const listener = createServer({ noDelay: true }, (near) => {
      near.on("error", () => undefined);
      near.once("data", (request: Buffer) => {
        // The client ID in a request's header ends with the ID of the sending node.
        const ends = [id, Number(request.toString("latin1", 14, 14 + request.readInt16BE(12)).at(-1))];
        if (this.#isolated !== null && ends.includes(this.#isolated)) return void near.destroy();
        const far = connect({ host: "127.0.0.1", port, noDelay: true });
        this.#links.set(near, ends);
        far.on("error", () => undefined).on("close", () => near.destroy());
        near.on("close", () => [far.destroy(), this.#links.delete(near)]);
        far.write(request);
        near.pipe(far).pipe(near);
      });
    });
    this.#listeners.push(listener);
    await once(listener.listen(0, "127.0.0.1"), "listening");
    return (listener.address() as AddressInfo).port;
  }

  /** Cuts a node off. Null heals the network. */
  isolate(id: number | null): void {
    this.#isolated = id;
    for (const [socket, ends] of this.#links) if (ends.includes(id)) socket.destroy();
  }

  [Symbol.dispose](): void {
    for (const listener of this.#listeners) listener.close();
    for (const socket of this.#links.keys()) socket.destroy();
  }
}
