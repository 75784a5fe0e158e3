import type { Address, Connection, Listener } from "../../environment.ts";
import type { ConnectionHost, VirtualConnection } from "./connection.ts";
import type { VirtualProcess } from "./process.ts";

/** The first ephemeral port. */
const FIRST_EPHEMERAL_PORT = 49_152;

/** The loopback names, by which every host reaches itself. */
const LOOPBACK: ReadonlySet<string> = new Set(["localhost", "127.0.0.1", "::1"]);

/** The wildcard addresses. A listener bound to one is reachable under every name of the host. */
const WILDCARD: ReadonlySet<string> = new Set(["0.0.0.0", "::"]);

/** Returns true if `name` is a loopback name, which always refers to the connecting host. */
export function isLoopback(name: string): boolean {
  return LOOPBACK.has(name);
}

/** The network's view of a machine: its listeners and its connection ends. */
export class VirtualHost implements ConnectionHost {
  readonly name: string;
  up = false;
  readonly #listeners = new Map<number, VirtualListener>();
  readonly #connections = new Set<VirtualConnection>();
  #nextPort = FIRST_EPHEMERAL_PORT;

  constructor(name: string) {
    this.name = name;
  }

  get connections(): VirtualConnection[] {
    return [...this.#connections];
  }

  /** Allocates an unused ephemeral port. */
  allocatePort(): number {
    while (this.#listeners.has(this.#nextPort)) this.#nextPort++;
    return this.#nextPort++;
  }

  listen(address: Address, process: VirtualProcess, accept: (connection: Connection) => void): VirtualListener {
    const port = address.port === 0 ? this.allocatePort() : address.port;
    if (address.host !== this.name && !isLoopback(address.host) && !WILDCARD.has(address.host)) {
      const error = new Error(`EADDRNOTAVAIL: ${address.host} is not an address of host ${this.name}`);
      throw Object.assign(error, { code: "EADDRNOTAVAIL" });
    }
    if (this.#listeners.has(port)) {
      throw Object.assign(new Error(`EADDRINUSE: ${address.host}:${port} is in use`), { code: "EADDRINUSE" });
    }
    const bound = { host: address.host, port };
    const listener = new VirtualListener(bound, process, accept, () => this.#listeners.delete(port));
    this.#listeners.set(port, listener);
    return listener;
  }

  /**
   * Returns the listener on `port`, or null if there is none. A listener bound to loopback is visible only to its own
   * host.
   */
  listenerAt(port: number, isLocal: boolean): VirtualListener | null {
    const listener = this.#listeners.get(port);
    if (listener === undefined) return null;
    return isLocal || !isLoopback(listener.address.host) ? listener : null;
  }

  add(connection: VirtualConnection): void {
    this.#connections.add(connection);
  }

  remove(connection: VirtualConnection): void {
    this.#connections.delete(connection);
  }

  /** Closes the listeners and resets the connections of a process that died, as the kernel would. */
  abandon(process: VirtualProcess): void {
    for (const [port, listener] of this.#listeners) if (listener.process === process) this.#listeners.delete(port);
    for (const connection of this.connections) if (connection.process === process) connection.abandon();
  }

  /** Simulates a power failure: drops all listeners and connections without notifying the peers. */
  powerOff(): void {
    this.up = false;
    this.#listeners.clear();
    for (const connection of this.connections) connection.powerOff();
  }
}

export class VirtualListener implements Listener {
  readonly address: Address;
  readonly process: VirtualProcess;
  readonly #accept: (connection: Connection) => void;
  readonly #unbind: () => void;
  readonly #accepted = new Set<VirtualConnection>();
  #closed = false;

  constructor(address: Address, process: VirtualProcess, accept: (connection: Connection) => void, unbind: () => void) {
    this.address = address;
    this.process = process;
    this.#accept = accept;
    this.#unbind = unbind;
  }

  /** Passes a connection to the listener's process. Returns false if the listener is closed or the process is dead. */
  accept(connection: VirtualConnection): boolean {
    if (this.#closed || !this.process.alive) return false;
    for (const other of this.#accepted) if (other.closed) this.#accepted.delete(other);
    this.#accepted.add(connection);
    this.process.enter(() => {
      if (!this.#closed) this.#accept(connection);
    });
    return true;
  }

  /** Stops listening and closes all accepted connections. */
  close(): Promise<void> {
    if (!this.#closed) {
      this.#closed = true;
      this.#unbind();
      for (const connection of this.#accepted) connection.destroy();
    }
    return Promise.resolve();
  }
}
