import type { Logger } from "../../environment.ts";
import { QuorateError } from "../../errors.ts";
import { type Spec, STRICT } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { MAX_TIMER_MS, timerDuration } from "../../shared/arguments/times.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import { messageOf } from "../context/error-message.ts";
import { hasCode, OperationContext } from "../context/operation-context.ts";
import { unavailable } from "./errors.ts";

export { DEFAULT_TTL_MS } from "../session/session.ts";

/** The options that every backend's `connect` accepts. */
export interface BackendOptions {
  /** How long a lock survives without renewal, in ms. Default 10 s; at least 500. A backend may have narrower limits. */
  readonly sessionTtlMs?: number;
  /** Timeout for connecting and authenticating, in ms. Default 5000. */
  readonly connectTimeoutMs?: number;
  /** Cancels the connection attempt. */
  readonly signal?: AbortSignal;
  /** Receives the client's warnings and final failures as structured fields: a pino or winston logger, or `console`. */
  readonly logger?: Logger;
}

export const DEFAULT_CONNECT_TIMEOUT_MS = 5_000;
/** A shorter TTL leaves too little time for renewal after the safety margin. */
const MIN_TTL_MS = 500;

export const BACKEND: Spec<BackendOptions> = {
  ...is.SIGNAL,
  sessionTtlMs: is.numeric(
    `a number of milliseconds from ${MIN_TTL_MS} to 2^31 - 1`,
    (ms) => ms >= MIN_TTL_MS && ms <= MAX_TIMER_MS,
  ),
  connectTimeoutMs: is.orInfinity(timerDuration),
  logger: is.logger,
  [STRICT]: true,
};

/**
 * Opens a connection within the connect timeout. A connection that opens after the timeout is closed.
 * @param target describes the server in error messages, without secrets: `Redis at 127.0.0.1:6379`
 * @param open must close its sockets if it fails or `ctx` ends. It may call `note` to record a cause to report on
 * timeout.
 * @throws QuorateError `UNAVAILABLE`, `ABORTED`, or the error that `open` threw
 */
export async function connectWithTimeout<T extends { close(ctx: OperationContext): unknown }>(
  target: string,
  { connectTimeoutMs = DEFAULT_CONNECT_TIMEOUT_MS, signal }: Pick<BackendOptions, "connectTimeoutMs" | "signal">,
  open: (ctx: OperationContext, note: (cause: unknown) => void) => Promise<T>,
): Promise<T> {
  using ctx = new OperationContext(nodeClock, {
    timeoutMs: connectTimeoutMs,
    label: `connecting to ${target}`,
    ...(signal && { signal }),
  });
  let noted: unknown;
  let opening: Promise<T> | undefined;
  try {
    if (signal?.aborted) ctx.throwIfDone();
    opening = open(ctx, (cause) => {
      if (!ctx.isDone) noted = cause;
    });
    return await ctx.raceKeepingAlive(opening);
  } catch (error) {
    opening?.then((late) => late.close(ctx)).catch(() => undefined);
    const timedOut = hasCode(error, "TIMEOUT");
    if (error instanceof QuorateError && !timedOut) throw error;
    const cause = timedOut ? (noted ?? ctx.lastFailure ?? undefined) : error;
    const why = cause === undefined ? `no response within ${connectTimeoutMs} ms` : messageOf(cause);
    const remedy = `check the address and that the server is running${timedOut ? ", or raise connectTimeoutMs" : ""}`;
    throw unavailable(`cannot connect to ${target}: ${why}; ${remedy}`, cause);
  }
}
