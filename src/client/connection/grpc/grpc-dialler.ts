/**
 * Opens gRPC channels over real sockets.
 *
 * Each endpoint has one dialler, and each channel has one connection. A channel is returned only after the member
 * completes the HTTP/2 handshake, so a server that is silent or speaks another protocol fails the connection attempt.
 * The socket keeps the process alive only while it is connecting and, if `holdsProcess` is set, while calls are in
 * flight.
 */

import { connect, isIP, type Socket } from "node:net";
import { hideKeyText } from "../../../shared/arguments/secret-text.ts";
import { GrpcClient } from "../../../shared/grpc/client/grpc-client.ts";
import { FlushScheduler } from "../../../shared/grpc/http2/flush-scheduler.ts";
import { Slab } from "../../../shared/grpc/http2/slab.ts";
import { checkedSocketPath } from "../../../shared/node/bind.ts";
import { nodeClock } from "../../../shared/node/clock.ts";
import { addressesOf } from "../../../shared/node/host-addresses.ts";
import { connectionOver } from "../../../shared/node/network.ts";
import { CallFailure, type Channel, type Dialler } from "../channel.ts";
import { storeErrors } from "../errors.ts";
import { unavailable } from "../no-response.ts";
import type { Endpoint } from "./endpoint.ts";
import { firstChannel } from "./first-channel.ts";
import { GrpcChannel } from "./grpc-channel.ts";
import { type GrpcOptions, type GrpcSettings, grpcSettings } from "./options.ts";
import { reasonOf } from "./socket-errors.ts";
import { connectEncrypted, type Encryption, encryptionOf } from "./tls.ts";
import { connectUnix } from "./unix-socket.ts";

/** The idle time in ms after which the operating system sends TCP keepalive probes. */
const SYSTEM_KEEPALIVE_MS = 10_000;
const CANCELLED_MESSAGE = "the connection attempt was cancelled";

/** Checks the server on a connected socket, before HTTP/2 begins. */
type Verify = (socket: Socket) => Promise<void>;

/** The settings for connecting to one endpoint. */
interface DialConfig {
  readonly endpoint: Endpoint;
  readonly settings: GrpcSettings;
  /** The TLS settings, or null for plaintext. */
  readonly encryption: Encryption | null;
  readonly holdsProcess: boolean;
  /** Overrides the `:authority` header. Set for Unix sockets, whose path is not a valid authority. */
  readonly hostHeader?: string;
}

/**
 * Creates a dialler for an endpoint.
 * @param holdsProcess whether calls in flight keep the process alive. This includes open streams, even background ones
 * such as the lease renewal stream.
 * @throws QuorateError INVALID_ARGUMENT for an invalid option
 */
export function grpcDialler(endpoint: Endpoint, options: GrpcOptions = {}, holdsProcess = true): Dialler {
  const settings = grpcSettings(options);
  if (endpoint.scheme === "http" && settings.tls !== null) {
    throw storeErrors.invalidArgument(
      `endpoint ${JSON.stringify(hideKeyText(endpoint.text))} is not encrypted, but tls is set: use https://, or omit tls`,
    );
  }
  const isEncrypted = endpoint.scheme === "https" || settings.tls !== null;
  const encryption = isEncrypted ? encryptionOf(settings.tls ?? {}) : null;
  const config: DialConfig = { endpoint, settings, encryption, holdsProcess };
  if (endpoint.path !== undefined) return socketDialler({ ...config, hostHeader: "localhost" }, endpoint.path);
  if (isIP(endpoint.host) !== 0) return addressDialler(config, endpoint.host);
  const resolve = async (): Promise<Dialler[]> =>
    (await addressesOf(endpoint.host)).map(({ address }) => addressDialler(config, address));
  return {
    endpoint: endpoint.authority,
    resolve,
    dial: (timeoutMs, signal) =>
      dialWithTimeout(
        config,
        timeoutMs,
        signal,
        async (failed) => await firstChannel(await resolve(), timeoutMs, failed),
      ),
  };
}

/** Connects to a Unix socket or named pipe. Errors refer to it as `name`. The channel does not keep the process alive. */
export function dialPath(
  path: string,
  name: string,
  options: GrpcOptions,
  timeoutMs: number,
  signal?: AbortSignal,
  verify?: Verify,
): Promise<Channel> {
  const config: DialConfig = {
    endpoint: { text: name, authority: name, host: "", port: 0, scheme: null },
    settings: grpcSettings(options),
    encryption: null,
    holdsProcess: false,
    hostHeader: "localhost",
  };
  return dialWithTimeout(config, timeoutMs, signal, (failed) => dial(config, connectUnix(path), failed, verify));
}

function socketDialler(config: DialConfig, path: string): Dialler {
  const { endpoint, encryption } = config;
  const socket = (): Socket =>
    encryption === null ? connectUnix(checkedSocketPath(path)) : connectEncrypted(endpoint, endpoint.host, encryption);
  return {
    endpoint: endpoint.authority,
    dial: (timeoutMs, signal) => dialWithTimeout(config, timeoutMs, signal, (failed) => dial(config, socket(), failed)),
  };
}

function addressDialler(config: DialConfig, ip: string): Dialler {
  const { authority, port } = config.endpoint;
  return {
    endpoint: authority,
    address: isIP(ip) === 6 ? `[${ip}]:${port}` : `${ip}:${port}`,
    dial: (timeoutMs, signal) =>
      dialWithTimeout(config, timeoutMs, signal, (failed) => dial(config, openSocket(config, ip), failed)),
  };
}

/**
 * Runs `openChannel` with a timeout. If the attempt fails, times out or is cancelled, the signal passed to
 * `openChannel` is aborted, and `openChannel` must then close its sockets.
 */
async function dialWithTimeout(
  { endpoint: { authority } }: DialConfig,
  timeoutMs: number,
  signal: AbortSignal | undefined,
  openChannel: (failed: AbortSignal) => Promise<Channel>,
): Promise<Channel> {
  if (signal?.aborted === true) throw unavailable(authority, CANCELLED_MESSAGE, false);
  const { promise: interrupted, reject } = Promise.withResolvers<never>();
  const fail = (reason: string): void => reject(unavailable(authority, reason, false));
  const abort = (): void => fail(CANCELLED_MESSAGE);
  signal?.addEventListener("abort", abort);
  const timer = nodeClock.after(timeoutMs, () => fail(`no connection within ${timeoutMs} ms`), true);
  const failed = new AbortController();
  try {
    return await Promise.race([openChannel(failed.signal), interrupted]);
  } catch (error) {
    failed.abort();
    throw error instanceof CallFailure ? error : unavailable(authority, reasonOf(error as Error), false, error);
  } finally {
    timer.cancel();
    signal?.removeEventListener("abort", abort);
  }
}

function dial(config: DialConfig, socket: Socket, failed: AbortSignal, verify?: Verify): Promise<Channel> {
  return new Promise((resolve, reject) => {
    const fail = (reason: string, cause: Error): void =>
      reject(unavailable(config.endpoint.authority, reason, false, cause));
    failed.addEventListener("abort", () => socket.destroy());
    socket.on("error", reject);
    const begin = (): void => handshake(config, socket, resolve, fail);
    socket.once(config.encryption === null ? "connect" : "secureConnect", () =>
      verify === undefined ? begin() : void verify(socket).then(begin).catch(reject),
    );
  });
}

function openSocket({ endpoint, encryption }: DialConfig, ip: string): Socket {
  const { port } = endpoint;
  const socket = encryption === null ? connect({ host: ip, port }) : connectEncrypted(endpoint, ip, encryption);
  // Disable Nagle's algorithm: frames are already batched per event-loop iteration.
  return socket.setNoDelay(true).setKeepAlive(true, SYSTEM_KEEPALIVE_MS);
}

/** Performs the HTTP/2 handshake on a connected socket, and passes the channel to `onConnected` when it completes. */
function handshake(
  { endpoint, settings, encryption, holdsProcess, hostHeader }: DialConfig,
  socket: Socket,
  onConnected: (channel: Channel) => void,
  fail: (reason: string, cause: Error) => void,
): void {
  const { authority } = endpoint;
  const { maxRequestBytes, maxResponseBytes, keepaliveTimeMs, keepaliveTimeoutMs } = settings;
  // A failed plaintext handshake often means that the server expects TLS, or that this is its peer port.
  const hint =
    encryption === null && hostHeader === undefined
      ? "; if the server is running, use https:// for a TLS server, and the client port rather than the peer port"
      : "";
  const client = new GrpcClient(connectionOver(socket), {
    clock: nodeClock,
    context: sharedContext(),
    scheme: encryption === null ? "http" : "https",
    authority: hostHeader ?? encryption?.serverName ?? authority,
    maxMessageBytes: maxResponseBytes,
    keepaliveTimeMs,
    keepaliveTimeoutMs,
    onReady: () => {
      socket.unref();
      onConnected(channel);
    },
    onShutdown: (reason) => {
      // `fail` has no effect if the handshake has already completed.
      fail(`${reason.message}${hint}`, reason);
      channel.lose(reason);
    },
    onBusyChange: (isBusy) => (isBusy && holdsProcess ? socket.ref() : socket.unref()),
  });
  const channel = new GrpcChannel({ endpoint: authority, client, maxRequestBytes, clock: nodeClock });
}

let context: { readonly slab: Slab; readonly flushScheduler: FlushScheduler } | null = null;

/**
 * Returns the buffer allocator (`Slab`) and flush scheduler that all connections in the process share. They are created
 * on first use.
 */
function sharedContext(): { readonly slab: Slab; readonly flushScheduler: FlushScheduler } {
  context ??= { slab: new Slab(), flushScheduler: new FlushScheduler(nodeClock) };
  return context;
}
