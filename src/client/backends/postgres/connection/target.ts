/** Turns a URL or a `pg.Pool` into a way to open connections. */
import { invalidArgument } from "../../../../shared/arguments/check.ts";
import { describe } from "../../../../shared/arguments/describe.ts";
import { loadPeer } from "../../../../shared/node/peer-dependency.ts";
import type { TlsOptions } from "../../../connection/grpc/options.ts";
import { redactUrl } from "../../../drivers/url.ts";
import { sqlStateOf } from "./errors.ts";
import { Connection, type PgClient } from "./pg.ts";
import { sslSetting, withoutSslMode } from "./tls.ts";

/**
 * A `pg.Pool`. Quorate opens its own connections with the pool's settings, so that lease renewals never wait behind the
 * application's queries.
 */
export interface PostgresPoolLike {
  readonly totalCount: number;
  connect(): Promise<unknown>;
}

/** A `postgres://` URL, or a `pg.Pool`. */
export type PostgresTarget = string | URL | PostgresPoolLike;

type ClientClass = new (config: object) => PgClient;

interface PgPool {
  readonly Client: ClientClass;
  readonly options: { readonly onConnect?: (client: PgClient) => unknown };
  listeners(event: "connect"): readonly ((client: PgClient) => unknown)[];
}

export interface Dialler {
  /** Describes the server without secrets: `PostgreSQL at 127.0.0.1:5432`. */
  readonly name: string;
  /** Set once a connection has shown that no pooler is in between. */
  isDirect?: boolean;
  /** Whether the server refused the last connection because it has too many. */
  isAtLimit?: boolean;
  /** Returns the connection at once, so that the caller can destroy it while it opens. */
  dial(): { readonly connection: Connection; readonly opened: Promise<void> };
}

const EXAMPLE = "postgres://user:password@127.0.0.1:5432/database";
const DEFAULTS = { fallback_application_name: "quorate", keepAlive: true };

/** @throws QuorateError `INVALID_ARGUMENT`, which contains no secret */
export async function diallerFor(target: PostgresTarget, tls?: TlsOptions): Promise<Dialler> {
  if (typeof target === "string" || target instanceof URL) return await fromUrl(String(target).trim(), tls);
  const pool = Object(target) as Partial<PgPool>;
  if (typeof pool.Client !== "function" || pool.options === undefined) {
    throw invalidArgument(`connect: target is neither a URL nor a pg.Pool: give a pool, or a URL such as ${EXAMPLE}`);
  }
  if (tls !== undefined) throw invalidArgument("connect: tls applies only to a URL: set ssl in the pool's options");
  const { options } = pool as PgPool;
  // The pool hides its password from enumeration, so the options are inherited rather than copied.
  const configWith = (more: object): object => Object.assign(Object.create(options) as object, options, more);
  const config = configWith({ query_timeout: undefined });
  // A client calls the `stream` factory when it is created, and that of a cloud connector opens a socket.
  const sample = new pool.Client(configWith({ stream: undefined }));
  // The clients of `pg.native` do not expose their sockets, which timeouts and idle connections need.
  const Client = sample.connection === undefined ? await loadClient() : pool.Client;
  return diallerOf(
    sample,
    () => new Client(config),
    async (client) => {
      await options.onConnect?.(client);
      for (const listener of (pool as PgPool).listeners("connect")) listener(client);
    },
  );
}

async function loadClient(): Promise<ClientClass> {
  return (await loadPeer<{ readonly Client: ClientClass }>("pg")).Client;
}

async function fromUrl(url: string, tls: TlsOptions | undefined): Promise<Dialler> {
  const invalid = (problem: string): Error =>
    invalidArgument(`connect: the URL ${describe(redactUrl(url))} ${problem}; an example is ${EXAMPLE}`);
  if (!/^postgres(ql)?:\/\//i.test(url)) throw invalid("does not start with postgres://");
  // `pg` would take parts of such a password for the host, the port or the database, and errors would show them.
  if (/^\w+:\/\/[^/?#]*:[^/?#]*(?:[/#][^?]*|\?[^=]*)@/.test(url)) {
    throw invalid('has "@" after its host: percent-encode "/", "?" and "#" in the password');
  }
  if (/^\w+:\/\/(?:[^/?]*@)?[^/?@]*,[^/?@]*(?:[/?]|$)/.test(url)) {
    throw invalid("has several hosts, which pg does not support: give one address that follows the primary");
  }
  const Client = await loadClient();
  const config = { ...DEFAULTS, connectionString: tls === undefined ? url : withoutSslMode(url, invalid) };
  let sample: PgClient;
  try {
    sample = new Client(config);
  } catch (error) {
    // The parser's error may contain the password.
    const { code, path } = error as NodeJS.ErrnoException;
    throw invalid(path === undefined ? "is malformed" : `names the file ${path}, which cannot be read (${code})`);
  }
  const ssl = tls === undefined ? undefined : sslSetting(tls, sample.host);
  return diallerOf(sample, () => new Client({ ...config, ssl }));
}

function diallerOf(
  { host, port }: PgClient,
  create: () => PgClient,
  prepare?: (client: PgClient) => Promise<void>,
): Dialler {
  const dialler: Dialler = {
    name: `PostgreSQL at ${host}:${port}`,
    dial() {
      const connection = new Connection(create);
      const open = async (): Promise<void> => {
        const connecting = connection.client.connect();
        connection.unref();
        await connecting.catch((error: unknown) => {
          dialler.isAtLimit = sqlStateOf(error) === "53300";
          throw error;
        });
        dialler.isAtLimit = false;
        connection.unref();
        await prepare?.(connection.client);
        if (dialler.isDirect === true) await connection.limitStalls();
      };
      return { connection, opened: open() };
    },
  };
  return dialler;
}
