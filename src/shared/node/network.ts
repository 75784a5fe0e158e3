/**
 * The `Network` implementation for TCP and Unix sockets. It carries raw byte streams; `server/peers/` does the message
 * framing.
 */
import net from "node:net";
import type { Address, Connection, Listener, Network } from "../../environment.ts";
import { addressText } from "../wire/urls.ts";
import { bind, checkedSocketPath, remoteIpOf } from "./bind.ts";
import { type Encryption, reasonOf } from "./encryption.ts";
import { PeerAddresses } from "./host-addresses.ts";
import { readSocket } from "./socket-reader.ts";

/** The buffers of a write up to this total size are concatenated, which is cheaper than writing them separately. */
const maxConcatBytes = 16 * 1024;
const noBytes = new Uint8Array(0);

/** Idle time before the OS sends TCP keepalive probes. */
const keepAliveMs = 10_000;

export interface NetworkOptions {
  /** Selects the addresses that `encryption` applies to. Default: all. */
  readonly usesTls?: (address: Address) => boolean;
  /** Sets SO_REUSEPORT on listeners. */
  readonly reusePort?: boolean;
}

/**
 * Creates a `Network` that uses `encryption` for TLS.
 * @param encryption null for plaintext only
 */
export function networkWith(encryption: Encryption | null, { usesTls, reusePort }: NetworkOptions = {}): Network {
  const encryptionFor = (address: Address): Encryption | null => (usesTls?.(address) === false ? null : encryption);
  /** By `host:port`. */
  const peers = new Map<string, PeerAddresses>();
  return {
    async listen(address: Address, accept: (connection: Connection) => void): Promise<Listener> {
      const open = new Set<net.Socket>();
      const options = { noDelay: true, keepAlive: true, keepAliveInitialDelay: keepAliveMs };
      const accepted = (socket: net.Socket): void => accept(new TcpConnection(socket));
      const server = encryptionFor(address)?.createServer(options, accepted) ?? net.createServer(options, accepted);
      // For a TLS connection, this event provides the underlying socket before the handshake starts.
      server.prependListener("connection", (socket) => {
        open.add(socket);
        socket.once("close", () => open.delete(socket));
      });
      return {
        address: await bind(server, address, reusePort),
        close: () =>
          new Promise((resolve) => {
            server.close(() => resolve());
            for (const socket of open) socket.destroy();
          }),
      };
    },

    connect(address: Address, timeoutMs: number): Promise<Connection> {
      return new Promise((resolve, reject) => {
        const { host, port, path } = address;
        const peer = peers.get(`${host}:${port}`) ?? new PeerAddresses();
        peers.set(`${host}:${port}`, peer);
        const options = { noDelay: true, autoSelectFamily: true, lookup: peer.lookup };
        const tls = encryptionFor(address);
        const secure = tls?.connect(address, options);
        const socket =
          secure ?? net.connect(path === undefined ? { ...options, host, port } : { path: checkedSocketPath(path) });
        socket.setNoDelay(true).setKeepAlive(true, keepAliveMs);
        let isResolving = path === undefined && net.isIP(host) === 0;
        const expire = (): void => {
          if (isResolving) {
            const message = `the lookup of ${host} takes more than ${timeoutMs} ms, and continues; check the DNS servers`;
            reject(Object.assign(new Error(message), { code: "EINPROGRESS" }));
          }
          const problem = new Error(`no response from ${addressText(address)} within ${timeoutMs} ms`);
          socket.destroy(Object.assign(problem, { code: "ETIMEDOUT" }));
        };
        let timer = setTimeout(expire, timeoutMs).unref();
        socket.once("lookup", () => {
          isResolving = false;
          clearTimeout(timer);
          if (!socket.destroyed) timer = setTimeout(expire, timeoutMs).unref();
        });
        const fail = (error: Error): void => {
          clearTimeout(timer);
          reject(tls === null ? error : new Error(reasonOf(error), { cause: error }));
        };
        socket.once("error", fail);
        const settle = (problem: string | null = null): void => {
          clearTimeout(timer);
          socket.off("error", fail);
          if (problem === null) resolve(new TcpConnection(socket));
          else reject(new Error(problem));
        };
        if (secure === undefined) socket.once("connect", settle);
        else secure.once("secureConnect", () => void tls?.verify(secure, false).then(settle));
      });
    },
  };
}

export const nodeNetwork: Network = networkWith(null);

/** Wraps a socket that was accepted elsewhere in a `Connection`. */
export function connectionOver(socket: net.Socket): Connection {
  return new TcpConnection(socket);
}

class TcpConnection implements Connection {
  readonly remote: string;
  readonly #socket: net.Socket;
  readonly #isEncrypted: boolean;
  #error: Error | null = null;
  #borrowHandler: ((chunk: Uint8Array) => boolean) | null = null;
  #drainHandler: (() => void) | null = null;
  #closeHandler: ((reason: Error | null) => void) | null = null;
  /** Set once the socket has closed, so that an `onClose` handler that is registered later is still called. */
  #ended = false;
  #closeNotified = false;

  constructor(socket: net.Socket) {
    this.#socket = socket;
    this.#isEncrypted = "encrypted" in socket;
    this.remote = `${remoteIpOf(socket) ?? "unknown"}:${socket.remotePort ?? 0}`;
    socket.on("error", (error) => {
      this.#error ??= error;
    });
    socket.once("close", () => {
      this.#ended = true;
      this.#notifyClose();
    });
  }

  write(pieces: readonly Uint8Array[]): number {
    const socket = this.#socket;
    if (socket.destroyed || pieces.length === 0) return socket.writableLength;
    let bytes = 0;
    for (const piece of pieces) bytes += piece.length;
    if (pieces.length === 1 && pieces[0] !== undefined) {
      this.#writeOne(pieces[0]);
    } else if (bytes <= maxConcatBytes) {
      this.#writeOne(Buffer.concat(pieces, bytes));
    } else {
      socket.cork();
      const last = pieces.length - 1;
      pieces.forEach((piece, at) => {
        if (at === last) socket.write(piece, this.#onWritten);
        else socket.write(piece);
      });
      socket.uncork();
    }
    return socket.writableLength;
  }

  /**
   * Writes one buffer. Avoids the write callback where possible, because it costs a `nextTick`. The callback is needed
   * only if the write does not complete synchronously, and a TLS write never does.
   */
  #writeOne(bytes: Uint8Array): void {
    const socket = this.#socket;
    if (this.#isEncrypted || socket.writableLength > 0) {
      socket.write(bytes, this.#onWritten);
      return;
    }
    socket.write(bytes);
    if (socket.writableLength > 0) socket.write(noBytes, this.#onWritten);
  }

  onData(handle: (chunk: Uint8Array) => void): void {
    readSocket(this.#socket, handle, (chunk) => this.#borrowHandler?.(chunk) === true);
  }

  onBorrowedData(handle: (chunk: Uint8Array) => boolean): void {
    this.#borrowHandler = handle;
  }

  onClose(handle: (reason: Error | null) => void): void {
    this.#closeHandler = handle;
    if (this.#ended) queueMicrotask(() => this.#notifyClose());
  }

  onDrain(handle: () => void): void {
    this.#drainHandler = handle;
  }

  pause(): void {
    this.#socket.pause();
  }

  resume(): void {
    this.#socket.resume();
  }

  destroy(reason?: Error): void {
    if (reason !== undefined) this.#error ??= reason;
    this.#socket.destroy();
  }

  readonly #onWritten = (): void => {
    if (this.#socket.writableLength === 0 && !this.#ended && !this.#socket.destroyed) this.#drainHandler?.();
  };

  #notifyClose(): void {
    if (this.#closeNotified || this.#closeHandler === null) return;
    this.#closeNotified = true;
    this.#closeHandler(this.#error);
  }
}
