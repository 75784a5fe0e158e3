/** The renewals of `quorate lease keep-alive`, which continue through failures until shortly before the lease can expire. */
import { setTimeout as sleep } from "node:timers/promises";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { formatDuration } from "../../shared/arguments/duration.ts";
import { MAX_TIMER_MS } from "../../shared/arguments/times.ts";
import { leaseKeepAlive } from "../../shared/wire/methods.ts";
import type { CommandClient } from "../client/client.ts";
import { callError, oneLine } from "../failure.ts";
import { type Terminal, warn } from "../terminal.ts";

type Renewal = ReturnType<typeof leaseKeepAlive.decode>;

/** The store starts the TTL when a request arrives, so it cannot pass earlier than one TTL after `sentAt`. */
interface Renewed {
  readonly renewal: Renewal;
  readonly sentAt: number;
}

/** The command ends after this fraction of the TTL without a renewal, so that a script can stop its job in time. */
const GIVE_UP_FRACTION = 0.9;
const MAX_RETRY_PAUSE_MS = 500;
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
  let current = client;

  async function send(): Promise<Renewed> {
    const sentAt = performance.now();
    return { renewal: await current.exchange(leaseKeepAlive, { ID: id }), sentAt };
  }

  /** A client keeps a connection that has gone silent, so each retry gets a new one, which begins at the next endpoint. */
  function reconnect(attempt: Promise<unknown>): void {
    const previous = current;
    const close = (): void => previous.close();
    attempt.then(close, close);
    current = client.withEndpoints([...previous.endpoints.slice(1), ...previous.endpoints.slice(0, 1)]);
  }

  async function renewAfter(last: Renewed): Promise<Renewed> {
    const ttlMs = Number(last.renewal.TTL) * 1000;
    const intervalMs = Math.min(MAX_TIMER_MS, ttlMs / 3);
    const untilMs = (afterMs: number): number => Math.max(0, last.sentAt + afterMs - performance.now());
    await sleep(untilMs(intervalMs));
    // The first response to any attempt counts, or null when the time is up.
    const outcome = Promise.withResolvers<Renewed | null>();
    const timer = setTimeout(outcome.resolve, Math.min(MAX_TIMER_MS, untilMs(GIVE_UP_FRACTION * ttlMs)), null);
    let failure: QuorateError | null = null;
    try {
      for (let renewed: Renewed | null | void; ;) {
        const attempt = send();
        attempt.then(outcome.resolve, () => undefined);
        try {
          // A slow attempt continues while the next one starts.
          renewed = await within(Promise.race([outcome.promise, attempt]), intervalMs);
        } catch (error) {
          if (!(error instanceof QuorateError) || PERMANENT.includes(error.status)) throw error;
          if (failure === null)
            warn(terminal, `cannot renew ${name}, retrying until its TTL has passed: ${oneLine(error)}`);
          failure = error;
          reconnect(attempt);
          renewed = await Promise.race([outcome.promise, sleep(Math.min(MAX_RETRY_PAUSE_MS, intervalMs / 4))]);
        }
        if (renewed === null) throw notRenewed(name, ttlMs, failure);
        if (renewed === undefined) continue;
        if (failure !== null && renewed.renewal.TTL > 0n) terminal.err(`quorate: ${name} is renewed again\n`);
        return renewed;
      }
    } finally {
      clearTimeout(timer);
    }
  }

  try {
    for (let last = await send(); ; last = await renewAfter(last)) {
      if (last.renewal.TTL <= 0n) throw callError(`${name} expired or revoked`);
      yield last.renewal;
    }
  } finally {
    current.close();
  }
}

function notRenewed(name: string, ttlMs: number, failure: QuorateError | null): QuorateError {
  const problem = `${name} was not renewed within its TTL of ${formatDuration(ttlMs)}, and may have expired`;
  if (failure !== null) return callError(`${problem}: ${oneLine(failure)}`, failure.status, failure);
  return callError(`${problem}: no response; check the store, or grant a longer TTL`, GrpcStatus.deadlineExceeded);
}

function within<T>(response: Promise<T>, ms: number): Promise<T> {
  const { promise: timeout, reject } = Promise.withResolvers<never>();
  const timer = setTimeout(() => reject(callError(`no response within ${formatDuration(Math.round(ms))}`)), ms);
  return Promise.race([response, timeout]).finally(() => clearTimeout(timer));
}
