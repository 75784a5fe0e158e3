import { QUORATE, type QuorateOptions } from "../../api/quorate.ts";
import { GRPC, type TlsOptions } from "../../client/connection/grpc/options.ts";
import { BACKEND, type BackendOptions } from "../../client/drivers/connect.ts";
import { type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { timerDuration } from "../../shared/arguments/times.ts";
import { MIN_TOTAL_CONNECTIONS } from "./connection/total.ts";
import { schemaName } from "./sql/schema.ts";

/** Options of `connect`. */
export interface PostgresOptions extends QuorateOptions, Omit<BackendOptions, "sessionTtlMs"> {
  /**
   * The schema that holds Quorate's tables. It is created on first use. Default: the URL's `?schema=`, or `quorate`. A new
   * store is refused if only the URL chooses `public`.
   */
  readonly schema?: string;
  /** Enables TLS for the URL and for `listenUrl`, in place of their `sslmode`. A pool has its own `ssl` setting. */
  readonly tls?: TlsOptions;
  /** Timeout for calls without their own `timeoutMs`, in ms. Default 5000. */
  readonly timeoutMs?: number;
  /** The most connections for calls. Leases and notifications each use another. Default 4. */
  readonly maxConnections?: number;
  /**
   * The most connections for all purposes: calls, leases and notifications. At least 2. With 2, the client does not
   * listen, even with `listenUrl`, and polls every `pollMs`. Default: no limit besides `maxConnections`.
   *
   * One connection is for leases. From a total of 3, one listens, and the rest serve calls.
   */
  readonly maxTotalConnections?: number;
  /** Opens up to `maxConnections` as soon as calls overlap, instead of only under a lasting load. Default false. */
  readonly eagerConnections?: boolean;
  /** The most bytes of keys and values in one request. Default 1.5 MiB, as on a cluster. */
  readonly maxRequestBytes?: number;
  /** A URL that bypasses a connection pooler, for one connection that listens for changes. Default: none. */
  readonly listenUrl?: string;
  /** How often watches poll if they cannot listen, as behind a pooler, in ms. Default 50. */
  readonly pollMs?: number;
  /**
   * How long a client without calls, watches, locks or workers keeps its connections and its background work, in ms. At
   * least 1000. Default 10000.
   */
  readonly idleTimeoutMs?: number;
  /** How long past revisions are kept for watches and reads, in ms. The lowest setting of any client applies. Default 5 minutes. */
  readonly historyMs?: number;
  /**
   * How long a transaction that called `tx.guard` may delay a release or takeover before its connection is terminated,
   * in ms. The lowest setting of any client applies. Default 10000.
   */
  readonly guardTimeoutMs?: number;
}

export const POSTGRES_OPTIONS: Spec<PostgresOptions> = {
  ...BACKEND,
  ...QUORATE,
  logger: BACKEND.logger,
  schema: schemaName,
  tls: GRPC.tls,
  timeoutMs: timerDuration,
  maxConnections: is.integer(1, 1_000),
  maxTotalConnections: is.integer(MIN_TOTAL_CONNECTIONS),
  eagerConnections: is.boolean,
  maxRequestBytes: is.integer(1, 64 << 20),
  listenUrl: is.secret(is.nonEmptyText, "a postgres:// URL"),
  pollMs: timerDuration,
  idleTimeoutMs: is.integer(1_000),
  historyMs: is.integer(1_000),
  guardTimeoutMs: timerDuration,
};
