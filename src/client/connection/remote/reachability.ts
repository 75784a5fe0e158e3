/**
 * Determines whether there is a member behind an open connection, which may end at a proxy. Failed calls do not show
 * that, because they also fail on a member that is slow or overloaded. Such a member still responds to a health check.
 */
import type { Clock } from "../../../environment.ts";
import { GrpcStatus } from "../../../errors.ts";
import { LIVENESS_PROBE_HEADER, livenessProbe } from "../../../shared/wire/methods.ts";
import { CallFailure, type Channel, ProxyRefusal } from "../channel.ts";
import { STALL_MS } from "../progress-monitor.ts";

const METADATA = { [LIVENESS_PROBE_HEADER]: "true" };
/** A proxy reports a missing route at once. A later 503 follows its attempts to connect to the member. */
const MISSING_ROUTE_MS = 1_000;

export class Reachability {
  readonly #clock: Clock;
  readonly #checking = new Set<Channel>();
  #responses = 0;
  #isUnreachable = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get isUnreachable(): boolean {
    return this.#isUnreachable;
  }

  responded(): void {
    this.#responses++;
    this.#isUnreachable = false;
  }

  /** Waits at least as long as a request would, and for as long as a slow transfer makes progress. */
  async check(channel: Channel, requestTimeoutMs: number, attempt: CallFailure): Promise<void> {
    if (this.#checking.has(channel)) return;
    this.#checking.add(channel);
    const responses = this.#responses;
    const timeoutMs = Math.max(STALL_MS, requestTimeoutMs);
    const sentAt = this.#clock.now();
    try {
      await channel.call(livenessProbe, null, { timeoutMs, maxTimeoutMs: Infinity, metadata: METADATA });
      this.responded();
    } catch (error) {
      if (lacksHealthService(error)) this.responded();
      else if (responses === this.#responses && !isOnlyCheckRefused(error, this.#clock.now() - sentAt, attempt))
        this.#isUnreachable = true;
    } finally {
      this.#checking.delete(channel);
    }
  }
}

function lacksHealthService(error: unknown): boolean {
  return error instanceof CallFailure && !(error instanceof ProxyRefusal) && error.status === GrpcStatus.unimplemented;
}

/**
 * A proxy that forwards requests, but has no route for the health check, shows nothing about the member. HAProxy
 * reports a missing route with 503. A 502 or 504 means that the proxy has a route, and the member did not respond.
 */
function isOnlyCheckRefused(check: unknown, tookMs: number, attempt: CallFailure): boolean {
  const refusal = refusalOf(check);
  if (refusal === undefined || refusalOf(attempt) !== undefined) return false;
  return refusal.status !== GrpcStatus.unavailable || (refusal.httpStatus === 503 && tookMs < MISSING_ROUTE_MS);
}

function refusalOf(error: unknown): ProxyRefusal | undefined {
  if (error instanceof ProxyRefusal) return error;
  return error instanceof CallFailure ? refusalOf(error.cause) : undefined;
}
