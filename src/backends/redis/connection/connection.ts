/**
 * The connection interface that the Redis drivers use. It hides the topology (single server, Sentinel or Cluster) and
 * the client library. `open.ts` creates a connection.
 */
import { createHash } from "node:crypto";
import type { Caller } from "../../../client/context/caller.ts";
import type { EndSignal } from "../../../client/context/operation-context.ts";

/** A Lua script and its SHA-1 digest. */
export interface Script {
  readonly source: string;
  readonly sha: string;
}

/** Prepares a script for `RedisConnection.run`. */
export function script(source: string): Script {
  return { source, sha: createHash("sha1").update(source).digest("hex") };
}

/** A script's result. Integers above 2^53 are rounded, so scripts return those as strings. */
export type Reply = string | number | null | readonly Reply[];

/** Receives the messages of one channel. */
export interface Subscriber {
  onMessage(message: string): void;
  /** Called when the subscription is established or restored. Earlier messages may have been missed. */
  onSubscribed(): void;
}

/** A subscription that restores itself until it is closed. */
export interface Subscription {
  /** False while connecting, and if the ACL denies the channel. The caller must then poll. */
  readonly active: boolean;
  close(): void;
}

/** Marks a script as a renewal, whose response is useful for a whole TTL. */
export interface RenewalTerms {
  /** Ends when the response is no longer useful. */
  readonly ctx: EndSignal;
  readonly ttlMs: number;
  /** Whether the previous renewal has no response yet. The script is then sent on another connection. */
  readonly overdue: boolean;
}

/** A connection that reconnects, and follows failovers and slot migrations. */
export interface RedisConnection {
  /** Names the server in messages, without secrets. */
  readonly name: string;
  /** The `keyPrefix` of the application's client, or "". `run` does not add it: the hash slot depends on the whole key. */
  readonly keyPrefix: string;

  /**
   * Runs a script at most once, on the primary of `keys`, which must share a hash slot in a Cluster. Rejects with a `QuorateError`:
   * - `UNAVAILABLE`: the script did not run, and a later attempt may succeed;
   * - `OUTCOME_UNKNOWN`: it was sent, and the connection failed or went silent, a proxy reported a failure, or the
   *   server was deposed before it replied;
   * - `ABORTED`: `caller` gave up before the script was sent;
   * - any other code: Redis refused it (`PERMISSION_DENIED`, `AUTH_FAILED`, `NO_SPACE`, `MISMATCH`, `UNIMPLEMENTED`,
   *   `DATABASE_REFUSED`), or the connection is `CLOSED`.
   */
  run(
    script: Script,
    keys: readonly string[],
    args: readonly string[],
    renewal?: RenewalTerms,
    caller?: Caller,
  ): Promise<Reply>;

  /** Resolves if the server is able to run scripts, whether or not this user may. After a failure, it must accept writes. */
  ping(): Promise<void>;

  /** Subscribes to a `PUBLISH` channel in the background. A channel has one subscriber at a time. */
  subscribe(channel: string, subscriber: Subscriber): Subscription;

  /** Closes every socket that this connection opened. */
  close(): Promise<void>;
}
