/**
 * The network between the members of a test cluster, as a TCP proxy in front of every member's peer port.
 *
 * A cut behaves like a real partition: bytes stop flowing without a reset or an error, independently in each direction.
 * They are delivered when the partition heals, as with TCP retransmission. A cut affects all connections between two
 * members, whichever side opened them. The proxy identifies the connecting member by looking up which process owns the
 * socket (Linux only).
 */
import { readdirSync, readFileSync, readlinkSync } from "node:fs";
import { connect, createServer, type Server, type Socket } from "node:net";
import type { MemberProcess } from "./member-process.ts";

/** One direction of a link, given by the names of the sending and the receiving member. */
interface Direction {
  readonly from: string;
  readonly to: string;
}

export class ProxiedLinks {
  readonly #servers: Server[] = [];
  readonly #connections = new Set<Connection>();
  readonly #members = new Map<string, MemberProcess>();
  readonly #cuts = new Set<string>();
  #jitterMs = 0;

  /** Starts a proxy in front of `peerPort` of the member `name`. Returns the URL that the other members should use. */
  async addProxy(name: string, peerPort: number): Promise<string> {
    const server = createServer({ allowHalfOpen: false }, (socket) => this.#accept(socket, name, peerPort));
    this.#servers.push(server);
    await new Promise<void>((resolve, reject) => {
      server.once("error", reject);
      server.listen(0, "127.0.0.1", resolve);
    });
    const address = server.address();
    if (address === null || typeof address === "string") throw new Error("the proxy has no port");
    return `http://127.0.0.1:${address.port}`;
  }

  /** Registers `member`, so that the proxy can identify the connections that it opens. */
  register(member: MemberProcess): void {
    this.#members.set(member.name, member);
  }

  /** Blocks traffic from `from` to `to`. The opposite direction is unaffected. */
  cutOneWay(from: MemberProcess, to: MemberProcess): void {
    this.#cuts.add(key({ from: from.name, to: to.name }));
    this.#applyCuts();
  }

  /** Blocks traffic in both directions between each of `some` and each of `others`. */
  cut(some: readonly MemberProcess[], others: readonly MemberProcess[]): void {
    for (const one of some) {
      for (const other of others) {
        this.cutOneWay(one, other);
        this.cutOneWay(other, one);
      }
    }
  }

  /** Delays each chunk of bytes by a random time of up to `maxMs`, without reordering. */
  setJitter(maxMs: number): void {
    this.#jitterMs = maxMs;
  }

  /** Restores all links. */
  heal(): void {
    this.#cuts.clear();
    this.#applyCuts();
  }

  async close(): Promise<void> {
    for (const connection of this.#connections) connection.destroy();
    await Promise.all(this.#servers.map((server) => new Promise((resolve) => server.close(resolve))));
  }

  #accept(socket: Socket, to: string, peerPort: number): void {
    const from = this.#callerOf(socket);
    const connection = new Connection(socket, peerPort, { from, to }, (direction) => !this.#cuts.has(key(direction)));
    connection.delayMs = () => Math.random() * this.#jitterMs;
    this.#connections.add(connection);
    connection.onClosed = () => this.#connections.delete(connection);
    connection.applyCuts();
  }

  #applyCuts(): void {
    for (const connection of this.#connections) connection.applyCuts();
  }

  /**
   * Returns the name of the member whose process owns the other end of `socket`, or "?" for any other process, which is
   * never cut off.
   */
  #callerOf(socket: Socket): string {
    const inode = inodeOf(socket.remotePort ?? 0, socket.localPort ?? 0);
    if (inode === null) return "?";
    for (const member of this.#members.values()) {
      if (member.pid !== null && holdsSocket(member.pid, inode)) return member.name;
    }
    return "?";
  }
}

/** A proxied connection. Each of its two directions is paused while that direction is cut. */
class Connection {
  readonly #downstream: Socket;
  readonly #peerPort: number;
  readonly #forward: Direction;
  readonly #reverse: Direction;
  readonly #isOpen: (direction: Direction) => boolean;
  #upstream: Socket | null = null;
  #downstreamClosed = false;
  #upstreamClosed = false;
  onClosed: () => void = () => {};
  delayMs: () => number = () => 0;

  constructor(
    downstream: Socket,
    peerPort: number,
    forwardDirection: Direction,
    isOpen: (direction: Direction) => boolean,
  ) {
    this.#downstream = downstream;
    this.#peerPort = peerPort;
    this.#forward = forwardDirection;
    this.#reverse = { from: forwardDirection.to, to: forwardDirection.from };
    this.#isOpen = isOpen;
    downstream.setNoDelay(true);
    downstream.pause();
    downstream.on("error", () => {});
    downstream.on("close", () => {
      this.#downstreamClosed = true;
      this.applyCuts();
    });
  }

  /**
   * Pauses or resumes each direction according to the current cuts. Also connects to the member, or propagates a close
   * to the other side, once the cuts allow it.
   */
  applyCuts(): void {
    const isForwardOpen = this.#isOpen(this.#forward);
    const isReverseOpen = this.#isOpen(this.#reverse);
    if (this.#downstreamClosed && (this.#upstream === null || isForwardOpen)) return this.destroy();
    if (this.#upstreamClosed && isReverseOpen) return this.destroy();
    // Establishing a connection requires both directions, as a TCP handshake does.
    if (this.#upstream === null && isForwardOpen && isReverseOpen) this.#upstream = this.#dial();
    if (this.#upstream === null) return;
    setFlowing(this.#downstream, this.#upstream, isForwardOpen);
    setFlowing(this.#upstream, this.#downstream, isReverseOpen);
  }

  destroy(): void {
    this.#downstream.destroy();
    this.#upstream?.destroy();
    this.onClosed();
  }

  #dial(): Socket {
    const upstream = connect({ host: "127.0.0.1", port: this.#peerPort, noDelay: true });
    forward(this.#downstream, upstream, () => this.#isOpen(this.#forward), this.delayMs);
    forward(upstream, this.#downstream, () => this.#isOpen(this.#reverse), this.delayMs);
    upstream.on("error", () => {});
    upstream.on("close", () => {
      this.#upstreamClosed = true;
      this.applyCuts();
    });
    return upstream;
  }
}

function forward(source: Socket, sink: Socket, isOpen: () => boolean, delayMs: () => number): void {
  const delayed: Buffer[] = [];
  const write = (chunk: Buffer): void => {
    if (!sink.write(chunk)) source.pause();
  };
  let lastDueAt = 0;
  source.on("data", (chunk: Buffer) => {
    const ms = delayMs();
    if (ms === 0 && delayed.length === 0) return write(chunk);
    delayed.push(chunk);
    lastDueAt = Math.max(lastDueAt, performance.now() + ms);
    setTimeout(() => write(delayed.shift() as Buffer), lastDueAt - performance.now());
  });
  sink.on("drain", () => {
    if (isOpen()) source.resume();
  });
}

function setFlowing(source: Socket, sink: Socket, open: boolean): void {
  if (!open) source.pause();
  else if (!sink.writableNeedDrain) source.resume();
}

function key({ from, to }: Direction): string {
  return `${from}>${to}`;
}

/** Returns the inode of the socket 127.0.0.1:`port` that is connected to 127.0.0.1:`to`, or null if there is none. */
function inodeOf(port: number, to: number): string | null {
  const hex = (value: number): string => value.toString(16).toUpperCase().padStart(4, "0");
  for (const table of ["/proc/net/tcp", "/proc/net/tcp6"]) {
    for (const line of readFileSync(table, "utf8").split("\n").slice(1)) {
      const [, local, remote, , , , , , , inode] = line.trim().split(/\s+/);
      if (local?.endsWith(`:${hex(port)}`) === true && remote?.endsWith(`:${hex(to)}`) === true) return inode ?? null;
    }
  }
  return null;
}

function holdsSocket(pid: number, inode: string): boolean {
  const folder = `/proc/${pid}/fd`;
  try {
    return readdirSync(folder).some((descriptor) => {
      try {
        return readlinkSync(`${folder}/${descriptor}`) === `socket:[${inode}]`;
      } catch {
        return false;
      }
    });
  } catch {
    return false;
  }
}
