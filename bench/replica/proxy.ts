import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";

/** TCP payload, in bytes. */
export interface Traffic {
  readonly toHub: number;
  readonly toSite: number;
}

export interface CountingProxy extends Disposable {
  readonly url: string;
  /** Adds the bytes that pass while `work` runs to its result. */
  count<T>(work: () => Promise<T>): Promise<T & Traffic>;
}

/** Starts a loopback proxy to `hubUrl`. */
export async function startProxy(hubUrl: string): Promise<CountingProxy> {
  const { host, hostname, port } = new URL(hubUrl);
  let traffic = { toHub: 0, toSite: 0 };
  const sockets = new Set<Socket>();
  const forward = (from: Socket, to: Socket, direction: keyof Traffic): void => {
    sockets.add(from);
    from.on("data", (data) => (traffic[direction] += data.length)).on("error", () => to.destroy());
    from.on("close", () => sockets.delete(from)).pipe(to);
  };
  const server = createServer({ noDelay: true, allowHalfOpen: true }, (site) => {
    const hub = connect({ host: hostname, port: Number(port), noDelay: true, allowHalfOpen: true });
    forward(site, hub, "toHub");
    forward(hub, site, "toSite");
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  return {
    url: hubUrl.replace(host, `127.0.0.1:${(server.address() as AddressInfo).port}`),
    async count(work) {
      traffic = { toHub: 0, toSite: 0 };
      const result = await work();
      return { ...result, ...traffic };
    },
    [Symbol.dispose]() {
      server.close();
      for (const socket of sockets) socket.destroy();
    },
  };
}
