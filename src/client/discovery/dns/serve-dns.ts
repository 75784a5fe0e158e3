/** A DNS server for service discovery, over UDP and TCP. */
import { randomInt } from "node:crypto";
import { createSocket, type Socket as UdpSocket } from "node:dgram";
import { once } from "node:events";
import { type AddressInfo, createServer, type Server, type Socket } from "node:net";
import type { Address } from "../../../environment.ts";
import { checkOptions, invalidArgument, type Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { bind as bindTcp } from "../../../shared/node/bind.ts";
import { outsideTrace } from "../../../shared/tracing/context.ts";
import type { ServiceDiscovery, ServicesView } from "../registry/discovery.ts";
import { isUsableAddress } from "../registry/instance.ts";
import type { Channel } from "./reply.ts";
import type { ZoneOptions } from "./zone.ts";

/** Options for `serveDns`. */
export interface DnsOptions {
  /** The address to listen on. Default 127.0.0.1. */
  readonly host?: string;
  /** The port to listen on. Default 0, which picks a free port. */
  readonly port?: number;
  /** The domain to serve. Default `quorate`. */
  readonly domain?: string;
  /** TTL of records and negative responses, in whole seconds. Default 1. */
  readonly ttlSeconds?: number;
  /** The availability zone of the DNS clients. Instances in this zone get priority in SRV records. */
  readonly zone?: string;
}

/** A running DNS server for service discovery. */
export interface DnsServer extends AsyncDisposable {
  readonly address: Address;
  close(): Promise<void>;
}

/** Idle TCP connections are closed after this time. RFC 7766 recommends a timeout on the order of seconds. */
const IDLE_MS = 10_000;
/** The maximum number of open TCP connections. */
const MAX_CONNECTIONS = 256;
/** The longest allowed domain. A DNS name has at most 253 characters, and an SRV target adds up to 38 to the domain. */
const MAX_DOMAIN_LENGTH = 215;
/** A port that the system chose for TCP may already be in use for UDP, so binding is retried. */
const BIND_ATTEMPTS = 10;
const MAX_TTL_SECONDS = 2 ** 31 - 1;

const OPTIONS: Spec<DnsOptions> = {
  host: is.text,
  // Accept a string of digits, such as `process.env.PORT`, as Node's `listen` does.
  port: (value, call, name) =>
    (typeof value === "string" ? is.matching(/^\d{1,5}$/, "a port number") : is.integer(0, 65_535))(value, call, name),
  domain: is.matching(/^\w[\w-]*(\.\w[\w-]*)*\.?$/, 'a DNS name, such as "quorate" or "svc.example.com"'),
  ttlSeconds: is.integer(0, MAX_TTL_SECONDS),
  zone: is.text,
};

/**
 * Starts a DNS server with A, AAAA and SRV records for `<service>.service.<domain>`. It returns SERVFAIL until the
 * services are first loaded, and serves the last known state while the store is unreachable.
 *
 * - SRV records are also served as `_<service>._tcp.<domain>`. Service names may contain dots, as in
 *   `api.eu.service.quorate` and `_api.eu._tcp.quorate`. Instances with invalid addresses are omitted.
 * - The domain has SOA and NS records. `ns.<domain>` has the listen address, unless that is a wildcard.
 * - EDNS version 0 is supported. Oversized responses are truncated over UDP and complete over TCP.
 * - A name outside the domain gets REFUSED, and a malformed query FORMERR or no response.
 *
 * @throws QuorateError `INVALID_ARGUMENT` for an invalid option; the system error if it cannot listen
 * @example
 * ```ts
 * await using dns = await serveDns(q.services, { port: 8600 });
 * // dig @127.0.0.1 -p 8600 shop.service.quorate SRV
 * ```
 */
export async function serveDns(services: ServiceDiscovery, options: DnsOptions = {}): Promise<DnsServer> {
  is.objectWith("q.services", "watchAll")(services, "serveDns", "services");
  const { host = "127.0.0.1", port = 0, ...zoneOptions } = checkOptions("serveDns", options, OPTIONS);
  const configured = zoneOf(zoneOptions);
  // Imported lazily, so that applications without a DNS server do not load dns-packet.
  const { reply, serverFailure } = await import("./reply.ts");
  const { tcp, udp } = await bind(host, port);
  const bound = (udp[0] as UdpSocket).address();
  const isReachable = bound.address !== "0.0.0.0" && bound.address !== "::" && isUsableAddress(bound.address);
  const zone = isReachable ? { ...configured, serverAddress: bound.address } : configured;
  const abortController = new AbortController();
  let view: ServicesView | null = null;
  const watching = outsideTrace(async () => {
    try {
      for await (const next of services.watchAll({ signal: abortController.signal })) view = next;
    } finally {
      view = null;
    }
  }).catch(() => undefined);
  const respond = (bytes: Buffer, channel: Channel): Buffer | null => {
    try {
      return reply(bytes, channel, view, zone, randomInt);
    } catch {
      return serverFailure(bytes);
    }
  };
  const connections = new Set<Socket>();
  tcp.off("connection", rejectConnection);
  tcp.on("connection", (socket) => serveConnection(socket, connections, (bytes) => respond(bytes, "tcp")));
  for (const socket of udp) serveDatagrams(socket, (bytes) => respond(bytes, "udp"));

  async function close(): Promise<void> {
    abortController.abort();
    for (const connection of connections) connection.destroy();
    await Promise.all([watching, tcp[Symbol.asyncDispose](), ...udp.map((socket) => socket[Symbol.asyncDispose]())]);
  }

  let closing: Promise<void> | null = null;
  const closeOnce = (): Promise<void> => (closing ??= close());
  return { address: { host, port: bound.port }, close: closeOnce, [Symbol.asyncDispose]: closeOnce };
}

/** Binds TCP and UDP to the same port, or neither. */
async function bind(host: string, port: number): Promise<{ readonly tcp: Server; readonly udp: UdpSocket[] }> {
  let ipv4Only = false;
  for (let attempt = 1; ; attempt++) {
    const tcp = createServer(rejectConnection);
    const udp: UdpSocket[] = [];
    tcp.maxConnections = MAX_CONNECTIONS;
    try {
      await bindTcp(tcp, { host, port, ipv4Only });
      const bound = tcp.address() as AddressInfo;
      const udpHost = host === "0.0.0.0" || host === "::" ? bound.address : host;
      // For "::", bind one UDP socket per address family, because Node cannot make a UDP socket dual-stack where the
      // system's default is IPv6 only (`net.ipv6.bindv6only`).
      for (const address of udpHost === "::" ? ["0.0.0.0", "::"] : [udpHost]) {
        const socket = createSocket({ type: address.includes(":") ? "udp6" : "udp4", ipv6Only: address === "::" });
        udp.push(socket);
        const listening = once(socket, "listening");
        socket.bind(bound.port, address);
        await listening;
      }
      return { tcp, udp };
    } catch (error) {
      tcp.close();
      for (const socket of udp) socket.close();
      if ((error as NodeJS.ErrnoException).code !== "EADDRINUSE") throw error;
      // Another server may have bound the UDP port on IPv6 only, so retry with IPv4 alone.
      if (port !== 0 && host === "0.0.0.0" && !ipv4Only) ipv4Only = true;
      else if (port !== 0 || attempt === BIND_ATTEMPTS) throw error;
    }
  }
}

/** Closes connections that arrive before both the TCP and the UDP sockets are bound. */
function rejectConnection(socket: Socket): void {
  socket.destroy();
}

/** Serves queries over UDP. A response that cannot be sent is dropped, because DNS clients retry. */
function serveDatagrams(socket: UdpSocket, respond: (bytes: Buffer) => Buffer | null): void {
  socket.on("error", () => undefined);
  socket.on("message", (bytes, from) => {
    const response = respond(bytes);
    try {
      if (response !== null) socket.send(response, from.port, from.address);
    } catch {
      // `send` throws synchronously for source port 0, and on a closed socket.
    }
  });
}

function zoneOf({ domain = "quorate", ttlSeconds = 1, zone }: DnsOptions): ZoneOptions {
  const name = domain.toLowerCase().replace(/\.$/, "");
  if (name.length > MAX_DOMAIN_LENGTH || name.split(".").some((label) => label.length > 63)) {
    throw invalidArgument(
      `the domain ${JSON.stringify(domain)} is too long: use at most ${MAX_DOMAIN_LENGTH} characters, and 63 per label`,
    );
  }
  return { domain: name, ttlSeconds, ...(zone === undefined ? {} : { zone }) };
}

/** Serves one TCP connection. Each message has a two-byte length prefix (RFC 1035, section 4.2.2). */
function serveConnection(socket: Socket, connections: Set<Socket>, respond: (bytes: Buffer) => Buffer | null): void {
  connections.add(socket);
  let buffered: Buffer = Buffer.alloc(0);
  socket.setTimeout(IDLE_MS, () => socket.destroy());
  socket.on("error", () => socket.destroy());
  socket.on("close", () => connections.delete(socket));
  const serve = (): void => {
    while (buffered.length >= 2 && buffered.length >= 2 + buffered.readUInt16BE(0)) {
      const end = 2 + buffered.readUInt16BE(0);
      const response = respond(buffered.subarray(2, end));
      buffered = buffered.subarray(end);
      if (response === null) {
        socket.destroy();
        return;
      }
      const length = Buffer.alloc(2);
      length.writeUInt16BE(response.length);
      // Apply backpressure if the client does not read its responses: a 40-byte query can produce a 64 KiB response.
      if (!socket.write(Buffer.concat([length, response]))) {
        socket.pause();
        return;
      }
    }
    socket.resume();
  };
  socket.on("data", (chunk: Buffer) => {
    buffered = Buffer.concat([buffered, chunk]);
    serve();
  });
  socket.on("drain", serve);
}
