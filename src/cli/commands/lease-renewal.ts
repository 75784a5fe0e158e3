/** The renewals of `quorate lease keep-alive`, which continue through failures for as long as the lease's TTL. */
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { formatDuration } from "../../shared/arguments/duration.ts";
import { MAX_TIMER_MS } from "../../shared/arguments/times.ts";
import { leaseKeepAlive } from "../../shared/wire/methods.ts";
import type { CommandClient } from "../client/client.ts";
import { callError, oneLine } from "../failure.ts";
import { type Terminal, warn } from "../terminal.ts";

type Renewal = ReturnType<typeof leaseKeepAlive.decode>;

const MIN_PAUSE_MS = 500;
/** Rejected credentials. Repeating the request would only add failed logins. */
const PERMANENT: readonly GrpcStatus[] = [
  GrpcStatus.invalidArgument,
  GrpcStatus.permissionDenied,
  GrpcStatus.unauthenticated,
];

/**
 * Yields the response to each renewal. A failure of the first one is thrown, because the TTL is not yet known.
 * @param name the lease in messages
 */
export async function* renewals(
  client: CommandClient,
  id: bigint,
  name: string,
  terminal: Terminal,
): AsyncGenerator<Renewal> {
  // A client leaves an endpoint only if it is unavailable, not if it is frozen. So each endpoint comes first in one client.
  const others = client.endpoints
    .map((_, at, all) => [...all.slice(at), ...all.slice(0, at)])
    .slice(1)
    .map((endpoints) => client.withEndpoints(endpoints));
  const clients = [client, ...others];
  let current = 0;
  const send = (): Promise<Renewal> => (clients[current] ?? client).exchange(leaseKeepAlive, { ID: id });

  async function renewWithin(ttlMs: number, pauseMs: number): Promise<Renewal> {
    const expiry = performance.now() + ttlMs;
    await sleep(pauseMs);
    const response = Promise.withResolvers<Renewal>();
    for (let isRetry = false; ; isRetry = true) {
      const isLast = performance.now() >= expiry;
      const attempt = send();
      // With several endpoints, a slow attempt continues while the next one starts, and the first response counts.
      attempt.then(response.resolve, () => undefined);
      try {
        const first = Promise.race([response.promise, attempt]);
        const renewal = await (isLast || others.length === 0 ? first : within(first, pauseMs));
        if (isRetry && renewal.TTL > 0n) terminal.err(`quorate: ${name} is renewed again\n`);
        return renewal;
      } catch (error) {
        if (!(error instanceof QuorateError) || PERMANENT.includes(error.status)) throw error;
        if (isLast) {
          const problem = `${name} was not renewed within its TTL of ${formatDuration(ttlMs)}, and may have expired`;
          throw callError(`${problem}: ${oneLine(error)}`, error.status, error);
        }
        if (!isRetry) warn(terminal, `cannot renew ${name}, retrying until its TTL has passed: ${oneLine(error)}`);
      }
      current = (current + 1) % clients.length;
      await sleep(Math.min(MIN_PAUSE_MS, pauseMs / 4));
    }
  }

  try {
    for (let renewal = await send(); ; ) {
      if (renewal.TTL <= 0n) throw callError(`${name} expired or revoked`);
      yield renewal;
      const ttlMs = Number(renewal.TTL) * 1000;
      renewal = await renewWithin(ttlMs, Math.min(MAX_TIMER_MS, Math.max(MIN_PAUSE_MS, ttlMs / 3)));
    }
  } finally {
    for (const other of others) other.close();
  }
}

function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

function within<T>(response: Promise<T>, ms: number): Promise<T> {
  const { promise: timeout, reject } = Promise.withResolvers<never>();
  const timer = setTimeout(() => reject(callError(`no response within ${formatDuration(Math.round(ms))}`)), ms);
  return Promise.race([response, timeout]).finally(() => clearTimeout(timer));
}
