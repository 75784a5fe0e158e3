/** Transports built on node-redis (versions 4 to 6). The types are structural, because the package is optional. */
import { setMaxListeners } from "node:events";
import { hasCode } from "../../../client/context/operation-context.ts";
import type { Link, Transport, TransportEvents } from "./link.ts";

/** A client, cluster or sentinel of node-redis. */
export interface NodeRedisClient {
  readonly isReady?: boolean;
  readonly options?: { readonly socket?: object };
  readonly _options?: { readonly defaults?: { readonly socket?: object } };
  readonly _keyPrefix?: string | Buffer;
  duplicate(overrides: object): NodeRedisClient;
  on(event: string, listener: (error: unknown) => void): unknown;
  connect(): Promise<unknown>;
  sendCommand(...args: unknown[]): Promise<unknown>;
  subscribe(channel: string, listener: (message: string) => void): Promise<unknown>;
  unsubscribe(channel: string): Promise<unknown>;
  unref?(): void;
  /** Available since node-redis 5. */
  destroy?(): unknown;
  disconnect?(): Promise<unknown>;
}

type Kind = "server" | "cluster" | "sentinel";

/** Options that disable legacy mode, client-side caching and per-command timers. */
const PLAIN = { commandOptions: { timeout: undefined }, clientSideCache: undefined, legacyMode: false };

/** Creates a transport to one server. `create` is `createClient`, or a client's `duplicate`. */
export function nodeRedisTransport(
  create: (options: object) => NodeRedisClient,
  options: { readonly socket?: object | undefined; readonly [option: string]: unknown },
): Transport {
  return transport("server", (socket) =>
    create({ ...options, ...PLAIN, maintNotifications: "disabled", socket: { ...options.socket, ...socket } }),
  );
}

/**
 * Returns a function that creates transports with the settings of the application's client.
 * @param open opens a link for a temporary check
 */
export async function nodeRedisDuplicates(
  client: NodeRedisClient,
  open: (transport: Transport) => Link,
): Promise<() => Transport> {
  if ("masters" in client) {
    // node-redis 4 hides `defaults`, so leave that option unset there: overriding it would drop the credentials.
    const defaults = client._options && { ...client._options.defaults };
    return () =>
      transport("cluster", (socket) =>
        client.duplicate({
          ...PLAIN,
          ...(defaults && { defaults: { ...defaults, socket: { ...defaults.socket, ...socket } } }),
          useReplicas: false,
          minimizeConnections: true,
        }),
      );
  }
  if ("getSentinelNode" in client) {
    const overrides = {
      ...PLAIN,
      maxCommandRediscovers: 0,
      masterPoolSize: 1,
      replicaPoolSize: 0,
      reserveClient: true,
    };
    return () => transport("sentinel", () => client.duplicate(overrides));
  }
  const duplicate = (options: object): Transport =>
    nodeRedisTransport((overrides) => client.duplicate(overrides), { socket: client.options?.socket, ...options });
  const database =
    client.isReady && (await toleratesClientInfo(open(duplicate({})))) ? await selectedDatabase(client) : {};
  return () => duplicate(database);
}

/** Tries `CLIENT INFO` on `link`, and closes it. Behind twemproxy, it would end the application's own connection. */
async function toleratesClientInfo(link: Link): Promise<boolean> {
  try {
    await link.send(["CLIENT", "INFO"]);
    return true;
  } catch (error) {
    // Only a connection that ends after the command was sent indicates such a proxy.
    return link.isOpen || !hasCode(error, "OUTCOME_UNKNOWN") || /no response/.test((error as Error).message);
  } finally {
    link.close();
  }
}

/**
 * Returns the options that select the client's current database. `duplicate` ignores an earlier `SELECT`, which would
 * put the locks in a different database from the application's keys.
 */
async function selectedDatabase(client: NodeRedisClient): Promise<object> {
  const info = await Promise.resolve(client.sendCommand(["CLIENT", "INFO"])).catch(() => "");
  const database = / db=(\d+)/.exec(String(info))?.[1];
  // Clear `url` so that it cannot override `database`. The client has already copied the URL's other parts into its
  // options.
  return database === undefined ? {} : { database: Number(database), url: undefined };
}

function transport(kind: Kind, create: (socket: object) => NodeRedisClient): Transport {
  // Sockets are also closed through this signal, because `destroy` alone does not close one that is still connecting.
  const sockets = new AbortController();
  setMaxListeners(0, sockets.signal);
  const client = create({ reconnectStrategy: false, signal: sockets.signal });
  let events: TransportEvents | undefined;
  return {
    async connect(listeners) {
      // While connecting, a cluster or sentinel reports each seed that it skips, and then fails without a cause.
      let lastError: unknown;
      if (kind === "server") events = listeners;
      for (const event of ["error", "node-error"]) {
        client.on(event, (error) => {
          lastError = error;
          events?.onFailure(error);
        });
      }
      client.unref?.();
      await client.connect().catch((error: unknown) => {
        throw lastError ?? error;
      });
      events = listeners;
    },
    send(command, key) {
      if (kind === "server") return client.sendCommand(command);
      return kind === "cluster" ? client.sendCommand(key, false, command) : client.sendCommand(false, command);
    },
    subscribe: (channel) => client.subscribe(channel, (message) => events?.onMessage(channel, message)),
    unsubscribe: (channel) => client.unsubscribe(channel),
    destroy() {
      // Some versions throw if the client has closed itself.
      new Promise((resolve) => resolve(client.destroy ? client.destroy() : client.disconnect?.())).catch(() => {});
      sockets.abort();
    },
  };
}
