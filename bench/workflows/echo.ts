/** Measures the round trip that a subject's callers have to their server, with a byte that takes the same link. */
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { median } from "../median.ts";
import { type Ports, routeTo } from "./plan.ts";

const ECHOES = 100;

/** Returns a function that reports the median round trip in ms. */
export async function startEcho(ports: Ports): Promise<() => Promise<number>> {
  const server = createServer({ noDelay: true }, (socket) => socket.pipe(socket));
  await once(server.listen(ports.echo, "127.0.0.1"), "listening");
  const socket = connect({ host: "127.0.0.1", port: routeTo(ports, "echo"), noDelay: true });
  return async () => {
    const times: number[] = [];
    while (times.length < ECHOES) {
      const from = performance.now();
      socket.write("x");
      await once(socket, "data");
      times.push(performance.now() - from);
    }
    return median(times);
  };
}
