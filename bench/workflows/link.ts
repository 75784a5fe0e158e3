/**
 * A link with a round trip of 1 ms between an application and its server: TCP proxies that hold what the server sends.
 *
 * Node's timers are off by up to 1 ms, and a busy wait would take a core from the subjects. A second thread therefore
 * sleeps until each chunk is due.
 */
import { once } from "node:events";
import { connect, createServer, type Socket } from "node:net";
import { isMainThread, parentPort, Worker } from "node:worker_threads";
import { ROUND_TRIP_MS } from "./plan.ts";

const CALIBRATIONS = 5;

/** Unlike `performance.now()`, it is the same in all threads. */
const nowMs = (): number => Number(process.hrtime.bigint()) / 1e6;

if (!isMainThread) {
  const never = new Int32Array(new SharedArrayBuffer(4));
  parentPort?.on("message", (dueMs: number) => {
    Atomics.wait(never, 0, 0, dueMs - nowMs());
    parentPort?.postMessage(null);
  });
}

export class Link {
  #holdMs = ROUND_TRIP_MS;
  readonly #held: (() => void)[] = [];
  readonly #timer = new Worker(import.meta.filename).on("message", () => this.#held.shift()?.());

  /** Forwards the connections to `from`, which the application or the server opens, to the port `to`. */
  async forward(from: number, to: number, caller: "application" | "server"): Promise<void> {
    const server = createServer({ noDelay: true }, (near) => {
      const far = connect({ host: "127.0.0.1", port: to, noDelay: true });
      this.#pipe(near, far, caller === "server");
      this.#pipe(far, near, caller === "application");
    });
    await once(server.listen(from, "127.0.0.1"), "listening");
  }

  /** Takes the proxy's own latency off the delay. */
  async calibrate(measureRoundTrip: () => Promise<number>): Promise<void> {
    for (let i = 0; i < CALIBRATIONS; i++) {
      const excessMs = (await measureRoundTrip()) - ROUND_TRIP_MS;
      this.#holdMs = Math.max(0, this.#holdMs - excessMs);
    }
  }

  #pipe(from: Socket, to: Socket, isHeld: boolean): void {
    const pass = (act: () => void): void => {
      if (!isHeld) return act();
      this.#held.push(act);
      this.#timer.postMessage(nowMs() + this.#holdMs);
    };
    // "close" follows every error.
    from.on("error", () => undefined);
    from.on("close", () => pass(() => to.end()));
    from.on("data", (data) => pass(() => to.write(data)));
  }
}
