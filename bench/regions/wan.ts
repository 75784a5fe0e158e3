/** A wide-area network of TCP proxies on loopback. They add delay, but neither lose packets nor limit bandwidth. */
import { once } from "node:events";
import { connect, createServer, type Server, type Socket } from "node:net";

export const REGIONS = ["eu", "us", "asia"] as const;
export type Region = (typeof REGIONS)[number];

const ROUND_TRIP_MS: Readonly<Record<Region, Readonly<Record<Region, number>>>> = {
  eu: { eu: 0, us: 80, asia: 200 },
  us: { eu: 80, us: 0, asia: 160 },
  asia: { eu: 200, us: 160, asia: 0 },
};

/** The address at which a process in `region` reaches every exposed port. */
export function gatewayOf(region: Region): string {
  return `127.0.0.${2 + REGIONS.indexOf(region)}`;
}

export class Wan implements Disposable {
  /** The TCP payload that has crossed between regions, in both directions. */
  bytes = 0;
  readonly #servers: Server[] = [];
  readonly #sockets = new Set<Socket>();

  /** Makes a port of 127.0.0.1, whose server is in `home`, reachable through each gateway. */
  async expose(port: number, home: Region): Promise<void> {
    for (const region of REGIONS) {
      const server = createServer({ noDelay: true }, (near) => {
        const far = connect({ host: "127.0.0.1", port, noDelay: true });
        const delayMs = ROUND_TRIP_MS[region][home] / 2;
        this.#forward(near, far, delayMs);
        this.#forward(far, near, delayMs);
      });
      this.#servers.push(server);
      await once(server.listen(port, gatewayOf(region)), "listening");
    }
  }

  [Symbol.dispose](): void {
    for (const server of this.#servers) server.close();
    for (const socket of this.#sockets) socket.destroy();
  }

  #forward(from: Socket, to: Socket, delayMs: number): void {
    const later = (run: () => void): void => (delayMs === 0 ? run() : void setTimeout(run, delayMs));
    this.#sockets.add(from);
    // "close" follows every error.
    from.on("error", () => undefined);
    from.on("close", () => {
      this.#sockets.delete(from);
      later(() => to.destroy());
    });
    from.on("data", (data) => {
      if (delayMs > 0) this.bytes += data.length;
      later(() => to.write(data));
    });
  }
}
