/** `quorate/zookeeper`: locks, semaphores, elections and counters on ZooKeeper, compatible with Curator or kazoo. */

import { GRPC, grpcSettings, type TlsOptions } from "../../client/connection/grpc/options.ts";
import { encryptionOf } from "../../client/connection/grpc/tls.ts";
import { ProgressMonitor } from "../../client/connection/progress-monitor.ts";
import type {
  CoordinationClient,
  CounterProvider,
  ReadWriteLockProvider,
  SemaphoreProvider,
  WithStatus,
} from "../../client/coordination/interfaces.ts";
import { createClient } from "../../client/drivers/client.ts";
import {
  BACKEND,
  type BackendOptions,
  connectWithTimeout,
  DEFAULT_CONNECT_TIMEOUT_MS,
  DEFAULT_TTL_MS,
} from "../../client/drivers/connect.ts";
import { parseUrl } from "../../client/drivers/url.ts";
import { badValue, checkOptions, invalidArgument, type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { clientClock } from "../../shared/node/clock.ts";
import { ZooKeeperBackend } from "./backend.ts";
import { isValidPath, type ZooKeeperDialect } from "./layout.ts";
import { Protocol } from "./protocol.ts";

export type { TlsOptions } from "../../client/connection/grpc/options.ts";
export * from "../../client/drivers/public.ts";
export type { ZooKeeperDialect } from "./layout.ts";

/** A client of a ZooKeeper ensemble. */
export interface ZooKeeperClient
  extends CoordinationClient,
    ReadWriteLockProvider,
    SemaphoreProvider,
    CounterProvider {}

/** Options of `connect`. They override the URL. */
export interface ZooKeeperOptions extends BackendOptions {
  /** The native client to interoperate with. Also the URL parameter `dialect`. Default: `"curator"`. */
  readonly dialect?: ZooKeeperDialect;
  /** The username for digest authentication. */
  readonly username?: string;
  /** The password for digest authentication. */
  readonly password?: string;
  /** The ACL of new znodes. Also the URL parameter `acl`. Default: `"creator"` with credentials, otherwise `"open"`. */
  readonly acl?: "creator" | "open";
  /** Enables TLS, as `zookeepers://` does. */
  readonly tls?: TlsOptions;
}

const OPTIONS: Spec<ZooKeeperOptions> = {
  ...BACKEND,
  dialect: is.oneOf("curator", "kazoo"),
  username: is.nonEmptyText,
  password: is.secret(is.nonEmptyText, "a non-empty string"),
  acl: is.oneOf("creator", "open"),
  tls: GRPC.tls,
};

/**
 * Connects to ZooKeeper. Needs the package `node-zookeeper-client`. The servers share `connectTimeoutMs`.
 *
 * @param url `zookeeper://[user:password@]host[:port][,host[:port]…][/chroot][?dialect=kazoo]`, or `zookeepers://` for
 * TLS
 * @throws QuorateError `INVALID_ARGUMENT`, `UNAVAILABLE`, `AUTH_FAILED`
 */
export async function connect(url: string | URL, options?: ZooKeeperOptions): Promise<WithStatus<ZooKeeperClient>> {
  options = checkOptions("connect", options, OPTIONS);
  const parsed = parseUrl(url, {
    schemes: { zookeeper: 2181, zk: 2181, zookeepers: 2281, zks: 2281 },
    example: "zookeeper://h1:2181,h2:2181",
    parameters: ["dialect", "acl"],
    credentials: true,
    path: true,
    manyHosts: true,
  });
  const parameters = checkOptions<ZooKeeperOptions>("connect", parsed.parameters, OPTIONS);
  const chroot = parsed.path.replace(/\/$/, "");
  if (!isValidPath(chroot)) throw badValue(chroot, "connect", "the chroot", "give a valid znode path, such as /app");
  const credentials = credentialsOf(options.username ?? parsed.username, options.password ?? parsed.password);
  const acl = options.acl ?? parameters.acl ?? (credentials === null ? "open" : "creator");
  if (acl === "creator" && credentials === null) {
    throw invalidArgument('connect: acl "creator" needs credentials: give a username and password');
  }
  const { tls } = grpcSettings(options);
  const target = `ZooKeeper at ${parsed.redacted}`;
  const backend = new ZooKeeperBackend({
    protocol: await Protocol.load(acl),
    servers: parsed.hosts,
    encryption: tls !== null || parsed.scheme.endsWith("s") ? encryptionOf(tls ?? {}) : null,
    chroot,
    credentials,
    dialect: options.dialect ?? parameters.dialect ?? "curator",
    ttlMs: options.sessionTtlMs ?? DEFAULT_TTL_MS,
    ttlOption: options.sessionTtlMs === undefined ? null : "sessionTtlMs",
    progress: new ProgressMonitor(clientClock(), target),
    connectTimeoutMs: options.connectTimeoutMs ?? DEFAULT_CONNECT_TIMEOUT_MS,
  });
  await connectWithTimeout(target, options, (ctx, note) => backend.open(ctx, note));
  return createClient(backend, options.logger);
}

function credentialsOf(username: string, password: string): string | null {
  if (username === "" && password === "") return null;
  if (username === "" || password === "" || username.includes(":")) {
    throw invalidArgument('connect: digest authentication needs both a username (without ":") and a password');
  }
  return `${username}:${password}`;
}
