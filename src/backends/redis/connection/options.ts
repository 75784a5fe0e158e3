import { GRPC, type TlsOptions } from "../../../client/connection/grpc/options.ts";
import { orFunction, type Secret } from "../../../client/connection/secret.ts";
import { BACKEND, type BackendOptions } from "../../../client/drivers/connect.ts";
import type { Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";

/**
 * A client of node-redis or ioredis, for one server, Sentinel or Cluster. Quorate opens its own connections with the
 * client's settings, and neither connects nor closes the client.
 */
export interface RedisClientLike {
  duplicate(): unknown;
}

/** A `redis://`, `redis+sentinel://` or `redis+cluster://` URL (`rediss` for TLS), or the application's client. */
export type RedisTarget = string | URL | RedisClientLike;

/** Options of `connect` for Redis. `tls`, `username` and `password` apply to URLs only. */
export interface RedisOptions extends BackendOptions {
  /** Certificates for a `rediss` URL. */
  readonly tls?: TlsOptions;
  /** The ACL user. Default: the username in the URL, or `default`. */
  readonly username?: string;
  /** The password, or a function that is called for each new connection. Default: the password in the URL. */
  readonly password?: Secret;
  /** Whether to warn if the server's persistence or eviction settings can lose a lock. Default: true. */
  readonly checkSettings?: boolean;
}

export const REDIS_OPTIONS: Spec<RedisOptions> = {
  ...BACKEND,
  tls: GRPC.tls,
  username: is.text,
  password: orFunction(is.secret(is.text, "a string")),
  checkSettings: is.boolean,
};
