import type { Address, Connection, Scheduled } from "../../environment.ts";
import { VirtualConnection } from "./connection.ts";
import type { VirtualHost, VirtualListener } from "./host.ts";
import type { Link } from "./link.ts";
import type { PipeSystem } from "./pipe.ts";
import type { VirtualProcess } from "./process.ts";
import type { Action } from "./timeline.ts";

/** The delay before a lost handshake packet is first retransmitted. It doubles with each retry. */
const FIRST_RETRY_MS = 1000;

export interface DialOptions {
  readonly system: PipeSystem;
  readonly from: VirtualHost;
  readonly to: VirtualHost;
  readonly forward: Link;
  readonly reverse: Link;
  readonly process: VirtualProcess;
  readonly address: Address;
  readonly timeoutMs: number;
}

/**
 * A connection attempt.
 *
 *     syn ─────▶ reply ─▶ done        syn: the SYN is in flight; reply: the SYN-ACK or reset is in flight
 *     ▲ └──────────┴─▶ waiting        waiting: a packet was lost, and a retry is scheduled
 *     └───────────────────┘
 */
export class Dial implements Action {
  readonly promise: Promise<Connection>;
  readonly #options: DialOptions;
  #resolve!: (connection: Connection) => void;
  #reject!: (error: Error) => void;
  #state: "syn" | "reply" | "waiting" | "done" = "syn";
  /** The listener that the SYN reached. Null if there was none, in which case the connection is refused. */
  #listener: VirtualListener | null = null;
  #retryMs = FIRST_RETRY_MS;
  readonly #deadline: Scheduled;

  constructor(options: DialOptions) {
    this.#options = options;
    this.promise = new Promise((resolve, reject) => {
      this.#resolve = resolve;
      this.#reject = reject;
    });
    const { system, process, address, timeoutMs } = options;
    this.#deadline = system.timeline.at(system.timeline.now + timeoutMs, () =>
      process.enter(() => {
        const endpoint = `${address.host}:${address.port}`;
        this.#fail("ETIMEDOUT", `no response from ${endpoint} within ${timeoutMs} ms`);
      }),
    );
    this.#sendSyn();
  }

  fire(): void {
    const { process, to, from, forward, reverse } = this.#options;
    if (!process.alive) return;
    switch (this.#state) {
      case "done":
        return;
      case "waiting":
        return this.#sendSyn();
      case "syn":
        if (forward.blocked || reverse.blocked || !to.up) return this.#scheduleRetry();
        this.#listener = to.listenerAt(this.#options.address.port, from === to);
        this.#state = "reply";
        reverse.send(this);
        return;
      case "reply":
        if (reverse.blocked) return this.#scheduleRetry();
        process.enter(() => this.#handleReply());
    }
  }

  #sendSyn(): void {
    this.#state = "syn";
    if (this.#options.forward.blocked) this.#scheduleRetry();
    else this.#options.forward.send(this);
  }

  #scheduleRetry(): void {
    const { timeline } = this.#options.system;
    this.#state = "waiting";
    timeline.schedule(timeline.now + this.#retryMs, this);
    this.#retryMs *= 2;
  }

  #handleReply(): void {
    if (this.#state === "done") return;
    const { system, from, to, forward, reverse, process, address } = this.#options;
    const listener = this.#listener;
    const endpoint = `${address.host}:${address.port}`;
    if (listener === null) return this.#fail("ECONNREFUSED", `nothing is listening on ${endpoint}`);
    this.#state = "done";
    this.#deadline.cancel();
    const near = new VirtualConnection({ system, host: from, process, remote: endpoint });
    const far = new VirtualConnection({
      system,
      host: to,
      process: listener.process,
      remote: `${from.name}:${from.allocatePort()}`,
      accept: (connection) => listener.accept(connection),
    });
    from.add(near);
    to.add(far);
    VirtualConnection.join(near, far, forward, reverse);
    this.#resolve(near);
  }

  #fail(code: string, message: string): void {
    if (this.#state === "done") return;
    this.#state = "done";
    this.#deadline.cancel();
    this.#reject(Object.assign(new Error(`${code}: ${message}`), { code }));
  }
}
