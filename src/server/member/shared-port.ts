/**
 * Serves gRPC and HTTP on one port, as etcd does. The first bytes of a connection determine its protocol.
 *
 *     "PRI * HTTP/2.0…" ─▶ gRPC listener          anything else ─▶ HTTP/1 server
 *
 * On a port with both http:// and https:// URLs, a TLS handshake is recognized first.
 */
import { createServer, type Socket } from "node:net";
import type { Address } from "../../environment.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { bind } from "../../shared/node/bind.ts";
import type { Encryption } from "../../shared/node/encryption.ts";
import { addressText } from "../../shared/wire/urls.ts";

/** The HTTP/2 connection preface (RFC 9113 §3.4). No HTTP/1.1 method starts with the same bytes. */
const HTTP2_PREFACE = Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "latin1");
/** The number of preface bytes that are enough to detect HTTP/2. */
const DETECTION_BYTES = 4;
/** The first byte of a TLS handshake record. */
const TLS_HANDSHAKE = 0x16;
const DETECTION_TIMEOUT_MS = 10_000;

export interface SharedPortOptions {
  readonly http2: (socket: Socket) => void;
  readonly http1: (socket: Socket) => void;
  /** The TLS configuration, or null if the port accepts only plaintext. */
  readonly encryption?: Encryption | null;
  /** Accepts plaintext connections in addition to TLS. */
  readonly allowsPlaintext?: boolean;
  /** Sets SO_REUSEPORT. */
  readonly reusePort?: boolean;
  /** Maximum number of open connections on this port. Further connections are closed immediately. */
  readonly maxConnections: number;
  /** Called for each connection that is closed because of `maxConnections`. */
  readonly onConnectionRejected?: () => void;
  /** A connection is closed if it is idle for this long before its protocol is detected. Default: 10 s. */
  readonly detectionTimeoutMs?: number;
}

export interface SharedPort {
  /** The bound address. If port 0 was requested, it has the port that the system chose. */
  readonly address: Address;
  /** Stops accepting connections. Those already passed to `http1` or `http2` must be closed by their new owner. */
  close(): Promise<void>;
}

/** @throws QuorateError with the address and the reason, if the address cannot be bound */
export async function listen(address: Address, options: SharedPortOptions): Promise<SharedPort> {
  const undecided = new Set<Socket>();
  const settings = { noDelay: true, keepAlive: true, keepAliveInitialDelay: 30_000 };
  const accept = (socket: Socket, startTls?: () => void): void => {
    // A handshake can finish after the port has closed.
    if (!server.listening) return void socket.destroy();
    undecided.add(socket);
    dispatchByProtocol(socket, options, () => undecided.delete(socket), startTls);
  };
  const secure = options.encryption?.createServer(settings, accept);
  const server =
    secure === undefined || options.allowsPlaintext
      ? createServer(settings, (socket) => accept(socket, secure && (() => secure.emit("connection", socket))))
      : secure;
  server.maxConnections = options.maxConnections;
  server.on("drop", () => options.onConnectionRejected?.());
  const close = async (): Promise<void> => {
    for (const socket of undecided) socket.destroy();
    // Do not wait for open connections, because the servers that took them over close them.
    server.close();
    if (secure !== server) secure?.close();
  };
  try {
    return { address: await bind(server, address, options.reusePort), close };
  } catch (cause) {
    const { code, message } = cause as NodeJS.ErrnoException;
    const reason =
      code === "EADDRINUSE" ? "the port is in use: stop the process that uses it, or choose another port" : message;
    const description = `cannot listen for clients on ${addressText(address)}: ${reason}`;
    throw new QuorateError("LISTEN", GrpcStatus.unavailable, description, { cause });
  }
}

function dispatchByProtocol(
  socket: Socket,
  options: SharedPortOptions,
  onDone: () => void,
  startTls?: () => void,
): void {
  let seen: Buffer = Buffer.alloc(0);
  const drop = (): void => {
    socket.destroy();
  };
  socket.setTimeout(options.detectionTimeoutMs ?? DETECTION_TIMEOUT_MS, drop);
  socket.on("error", drop);
  socket.once("close", onDone);
  const onReadable = (): void => {
    const chunk: Buffer | null = socket.read();
    if (chunk === null) return;
    seen = seen.length === 0 ? chunk : Buffer.concat([seen, chunk]);
    const prefixLength = Math.min(seen.length, DETECTION_BYTES);
    const isHttp2 = seen.subarray(0, prefixLength).equals(HTTP2_PREFACE.subarray(0, prefixLength));
    if (isHttp2 && prefixLength < DETECTION_BYTES) return;
    socket.off("readable", onReadable);
    socket.off("close", onDone);
    onDone();
    socket.setTimeout(0);
    socket.off("timeout", drop);
    socket.unshift(seen);
    if (startTls !== undefined && seen[0] === TLS_HANDSHAKE) return startTls();
    if (isHttp2) options.http2(socket);
    else options.http1(socket);
    socket.off("error", drop);
  };
  socket.on("readable", onReadable);
}
