/**
 * Transports built on the application's ioredis (version 5 or 6). The types are structural, because the package is
 * optional.
 */
import type { Transport } from "./link.ts";

const CREDENTIALS = ["username", "password", "tls"] as const;
type Login = { readonly [Name in (typeof CREDENTIALS)[number]]?: unknown };

/** A `Redis` or `Cluster` of ioredis. */
export interface IoredisClient {
  readonly isCluster: boolean;
  readonly options: { readonly keyPrefix?: string; readonly db?: number; readonly redisOptions?: Login };
  /** Connection state, which includes the database chosen by the last `SELECT`. */
  readonly condition?: { readonly select?: number } | null;
  readonly stream?: { unref(): void };
  duplicate(...args: unknown[]): IoredisClient;
  on(event: string, listener: (...args: never[]) => void): unknown;
  connect(): Promise<unknown>;
  call(name: string, args: string[]): Promise<unknown>;
  subscribe(channel: string): Promise<unknown>;
  unsubscribe(channel: string): Promise<unknown>;
  disconnect(): void;
}

const COMMON = { lazyConnect: true, keyPrefix: "", enableAutoPipelining: false, enableOfflineQueue: true };

/**
 * Options for a non-cluster client. They disable retries, because by default ioredis resends a command whose response
 * is lost.
 */
const NODE = {
  ...COMMON,
  autoResendUnfulfilledCommands: false,
  retryStrategy: null,
  reconnectOnError: null,
  commandTimeout: undefined,
  stringNumbers: false,
  enableReadyCheck: false,
  disconnectTimeout: 0,
};

const SENTINEL = { role: "master", failoverDetector: true, sentinelRetryStrategy: null };

/** Options for a cluster client. A failover delay of 0 disables the resending of commands. */
const CLUSTER = {
  ...COMMON,
  clusterRetryStrategy: null,
  retryDelayOnFailover: 0,
  retryDelayOnClusterDown: 0,
  retryDelayOnTryAgain: 1,
  scaleReads: "master",
};

/** Returns a function that creates transports with the current settings of the application's client. */
export function ioredisDuplicates(client: IoredisClient): () => Transport {
  if (client.isCluster) {
    return () => {
      const redisOptions = { ...client.options.redisOptions, ...NODE };
      const duplicate = client.duplicate([], { ...CLUSTER, redisOptions });
      duplicate.on("+node", ({ options }: { readonly options: Login }) =>
        followCredentials(options, redisOptions, client),
      );
      return transport(duplicate);
    };
  }
  const db = client.condition?.select ?? client.options.db;
  return () => transport(client.duplicate({ ...NODE, ...SENTINEL, db }));
}

/**
 * A cluster client reconnects to single nodes by itself, with the options that it has copied for each. This makes such a
 * copy follow the application's changes. Until then, a startup node keeps its own credentials.
 */
function followCredentials(node: Login, copied: Login, client: IoredisClient): void {
  for (const name of CREDENTIALS) {
    let own = node[name];
    Object.defineProperty(node, name, {
      enumerable: true,
      configurable: true,
      get() {
        const current = client.options.redisOptions?.[name];
        return current === copied[name] ? own : current;
      },
      set(value: unknown) {
        own = value;
      },
    });
  }
}

function transport(client: IoredisClient): Transport {
  return {
    async connect({ onFailure, onMessage }) {
      client.on("error", (error: Error & { lastNodeError?: Error }) => onFailure(error.lastNodeError ?? error));
      client.on("end", () => onFailure("the connection was closed"));
      client.on("message", onMessage);
      await client.connect();
      client.stream?.unref();
    },
    // The ioredis cluster client recognizes a command's key arguments only if the command name is in lower case.
    send: ([name = "", ...args]) => client.call(name.toLowerCase(), args),
    subscribe: (channel) => client.subscribe(channel),
    unsubscribe: (channel) => client.unsubscribe(channel),
    destroy: () => client.disconnect(),
  };
}
