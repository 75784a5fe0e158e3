/** The two ways to reach Redis: a URL, or the settings of the application's client. */

import { checkServerIdentity, type PeerCertificate } from "node:tls";
import { grpcSettings } from "../../../client/connection/grpc/options.ts";
import { type Encryption, encryptionOf, expectServer } from "../../../client/connection/grpc/tls.ts";
import { currentSecret } from "../../../client/connection/secret.ts";
import { invalidArgument } from "../../../shared/arguments/check.ts";
import { nodeClock } from "../../../shared/node/clock.ts";
import { sharedLookup } from "../../../shared/node/host-addresses.ts";
import { loadPeer } from "../../../shared/node/peer-dependency.ts";
import { discoverCluster } from "./cluster.ts";
import { misconfigured } from "./errors.ts";
import { type IoredisClient, ioredisDuplicates } from "./ioredis.ts";
import { Link, type Transport } from "./link.ts";
import { type NodeRedisClient, nodeRedisDuplicates, nodeRedisTransport } from "./node-redis.ts";
import type { RedisOptions } from "./options.ts";
import { discoverPrimary } from "./sentinel.ts";
import { modeOf, readInfo, type ServerInfo } from "./settings.ts";
import { firstResponse, type LinkPool, singleAddress, splitAddress, type Topology } from "./topology.ts";
import { type Credentials, parseRedisUrl, type RedisUrl } from "./url.ts";

/** Creates a link pool, which is closed automatically if the connection attempt fails. */
export type NewPool = (dial: (address: string) => Link) => LinkPool;

export interface Source {
  /** Names the target in error messages. It contains no secrets. */
  readonly name: string;
  readonly keyPrefix: string;
  /** Whether the client library chooses the node for each command. */
  readonly routesByKey: boolean;
  discover(newPool: NewPool): Promise<Topology>;
}

export async function urlSource(text: unknown, options: RedisOptions): Promise<Source> {
  const url = parseRedisUrl(text, options);
  const encryption = url.encrypted ? encryptionOf(grpcSettings(options).tls ?? {}) : null;
  const { createClient } = await loadPeer<{ createClient: (options: object) => NodeRedisClient }>("@redis/client");
  const dial = (kind: string, address: string, { username, password }: Credentials, database = 0): Link => {
    const socket = socketOptions(address, encryption, url.addresses);
    const settings = { socket, username: username || undefined, database, RESP: 2, disableClientInfo: true };
    const create = (current: string): Transport => nodeRedisTransport(createClient, { ...settings, password: current });
    const transport =
      typeof password === "string"
        ? create(password)
        : deferred(currentSecret(password, "password", nodeClock), create);
    return new Link(`${kind} at ${address}`, transport);
  };
  return {
    name: `Redis at ${url.redacted}`,
    keyPrefix: "",
    routesByKey: false,
    discover(newPool) {
      const { addresses, sentinel } = url;
      const pool = newPool((address) => dial("Redis", address, url.credentials, url.database));
      if (sentinel === null) return url.cluster ? discoverCluster(pool, addresses) : detectTopology(pool, url);
      const sentinels = newPool((address) => dial("Sentinel", address, sentinel.credentials));
      return discoverPrimary(pool, { pool: sentinels, addresses, name: sentinel.name });
    },
  };
}

/** Creates the transport once the password is known. A `Link` sends nothing before `connect` has resolved. */
function deferred(password: Promise<string>, create: (password: string) => Transport): Transport {
  let inner: Transport | undefined;
  let isDestroyed = false;
  return {
    async connect(events) {
      const current = await password;
      if (isDestroyed) return;
      inner = create(current);
      await inner.connect(events);
    },
    send: (command, key) => (inner as Transport).send(command, key),
    subscribe: (channel) => (inner as Transport).subscribe(channel),
    unsubscribe: (channel) => (inner as Transport).unsubscribe(channel),
    destroy() {
      isDestroyed = true;
      inner?.destroy();
    },
  };
}

function socketOptions(address: string, encryption: Encryption | null, seeds: readonly string[]): object {
  const { host, port } = splitAddress(address);
  // `Link` enforces the timeout, so the socket needs none.
  const socket = { host, port, connectTimeout: 0, lookup: sharedLookup };
  if (encryption === null) return socket;
  return {
    ...socket,
    tls: true,
    secureContext: encryption.context,
    ...expectServer(encryption.serverName ?? host),
    rejectUnauthorized: !encryption.insecureSkipVerify,
    ...(!encryption.serverName && !seeds.includes(address) && { checkServerIdentity: orSeedName(seeds) }),
  };
}

/**
 * Returns an identity check for an address that a Cluster or Sentinel has announced. Hosted services announce IP
 * addresses but have a certificate for their host name only, so the hosts in the URL are accepted too.
 */
function orSeedName(seeds: readonly string[]): typeof checkServerIdentity {
  return (host: string, certificate: PeerCertificate) => {
    const error = checkServerIdentity(host, certificate);
    const isForSeed = (seed: string): boolean =>
      checkServerIdentity(splitAddress(seed).host, certificate) === undefined;
    return error === undefined || seeds.some(isForSeed) ? undefined : error;
  };
}

async function detectTopology(pool: LinkPool, url: RedisUrl): Promise<Topology> {
  const [address, info] = await firstResponse(
    url.addresses,
    async (one) => [one, await readInfo(() => pool.get(one), "")] as const,
  );
  if (modeOf(info) === "cluster") return discoverCluster(pool, url.addresses);
  requirePrimary(pool.get(address), info, url.encrypted ? "rediss" : "redis");
  if (url.addresses.length === 1) return singleAddress(pool, address);
  throw misconfigured(
    `${url.redacted} has several hosts, but ${address} is not a Cluster node; give one server (Redlock over independent servers is not supported)`,
  );
}

function requirePrimary({ server }: Link, info: ServerInfo, scheme: string): void {
  if (modeOf(info) === "sentinel") {
    const name = /^name=([^,]*)/.exec(info.get("master0") ?? "")?.[1] ?? "mymaster";
    throw misconfigured(`${server} is a sentinel; connect to ${scheme}+sentinel://host:port/${name}`);
  }
  if (info.get("role") === "slave") {
    const primary = info.has("master_host") ? ` ${info.get("master_host")}:${info.get("master_port")}` : "";
    throw misconfigured(`${server} is a replica; connect to its primary${primary}, or through Sentinel`);
  }
}

export function clientSource(target: object, options: RedisOptions): Source {
  if ("getSentinelNode" in target && !("duplicate" in target)) {
    throw invalidArgument(
      "connect: this node-redis Sentinel client has no duplicate(); upgrade node-redis, or give a URL such as redis+sentinel://host:26379/mymaster",
    );
  }
  if (!("duplicate" in target && "sendCommand" in target)) {
    throw invalidArgument(
      "then" in target
        ? "connect: the Redis client is a promise; await it first"
        : "connect: give a URL such as redis://127.0.0.1:6379, or a client of node-redis or ioredis (not a pool)",
    );
  }
  const conflict = (["tls", "username", "password"] as const).find((option) => options[option] !== undefined);
  if (conflict !== undefined)
    throw invalidArgument(`connect: ${conflict} applies to URLs only; set it on the Redis client`);

  const client = target as IoredisClient | NodeRedisClient;
  const isIoredis = "isCluster" in client;
  const name = `Redis (${isIoredis ? "ioredis" : "node-redis"} client)`;
  const keyPrefix = String((isIoredis ? client.options.keyPrefix : client._keyPrefix) ?? "");
  const routesByKey = isIoredis ? client.isCluster : "masters" in client;
  return {
    name,
    keyPrefix,
    routesByKey,
    async discover(newPool) {
      const open = (transport: Transport): Link => newPool(() => new Link(name, transport)).get(name);
      const duplicate = isIoredis ? ioredisDuplicates(client) : await nodeRedisDuplicates(client, open);
      const pool = newPool(() => new Link(name, duplicate()));
      if (!routesByKey) {
        const info = await readInfo(() => pool.get(name), keyPrefix);
        if (modeOf(info) === "cluster") {
          throw misconfigured(`${name} is one node of a Cluster; pass a cluster client or a redis+cluster:// URL`);
        }
        requirePrimary(pool.get(name), info, "redis");
      }
      return singleAddress(pool, name);
    },
  };
}
