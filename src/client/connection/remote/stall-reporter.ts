/**
 * Tells a store's `ProgressMonitor` about failures. It works at the level of requests, so it covers every feature
 * without their retry loops having to report anything. There are two kinds of stall:
 *
 * - No member with a leader responds. After a failure, the monitor pings until one does, so an idle client neither
 *   misses the recovery nor mistakes a short election for an outage.
 * - The cluster keeps refusing writes with NOSPACE.
 */
import type { Clock, Scheduled } from "../../../environment.ts";
import type { TxnRequest, TxnResult } from "../../../shared/wire/kv.ts";
import * as methods from "../../../shared/wire/methods.ts";
import { hasCode, isRetryable, OperationContext } from "../../context/operation-context.ts";
import type { CallFailure, Channel } from "../channel.ts";
import { noSpaceOf } from "../no-space.ts";
import { ProgressMonitor, STALL_MS } from "../progress-monitor.ts";
import { Reachability } from "./reachability.ts";

const CONNECTION = "the connection";
const WRITES = "writes";
/** Shorter than the monitor's own limit, so that a failed ping reports its cause. */
const PING_TIMEOUT_MS = 4_000;
/** The most that a request without a response adds to an outage, so that a process pause alone does not cause one. */
const MAX_BACKDATE_MS = 5_000;
/** Longer than the backoff of any retry loop. After this long without a NOSPACE, nothing is waiting for space. */
const NO_SPACE_GAP_MS = 6_000;

export interface StallReporterOptions {
  readonly clock: Clock;
  readonly serverName: string;
  /** Makes a request that needs a leader. */
  readonly ping: (ctx: OperationContext) => Promise<void>;
  /** Called when a stall begins or ends. */
  readonly onChange: () => void;
}

export class StallReporter {
  readonly progress: ProgressMonitor;
  readonly #clock: Clock;
  readonly #reachability: Reachability;
  #lastResponseAt = Number.NEGATIVE_INFINITY;
  #noSpace: { readonly since: number; readonly expiry: Scheduled } | null = null;

  constructor({ clock, serverName, ping, onChange }: StallReporterOptions) {
    this.#clock = clock;
    this.#reachability = new Reachability(clock);
    this.progress = new ProgressMonitor(clock, serverName, onChange);
    this.progress.pingWith(async ({ what }) => {
      // Not one of the store's calls in flight, which would keep the process alive.
      using ctx = OperationContext.forRequest(clock, { label: what, timeoutMs: PING_TIMEOUT_MS }, () => undefined);
      await ping(ctx).catch((error: unknown) => {
        if (isRetryable(error)) throw error;
      });
    });
  }

  /** Whether the client is stalled, and no member responds even to a health check. */
  get isUnreachable(): boolean {
    return this.#reachability.isUnreachable && this.progress.state.is === "connecting";
  }

  /** Updates `isUnreachable` after an attempt has failed on `channel`. It sends nothing unless the client is stalled. */
  checkReachability(channel: Channel, requestTimeoutMs: number, attempt: CallFailure): void {
    if (this.progress.state.is === "connecting") void this.#reachability.check(channel, requestTimeoutMs, attempt);
  }

  /** Records a lost connection or a failed attempt that was sent at `sentAt`. */
  failed(error: Error, sentAt: number = this.#clock.now()): void {
    const since = Math.max(sentAt, this.#lastResponseAt, this.#clock.now() - MAX_BACKDATE_MS);
    this.progress.failed(CONNECTION, error, since);
    this.progress.ended(CONNECTION);
  }

  /** Records a response from a member that has a leader. */
  responded(): void {
    this.#lastResponseAt = this.#clock.now();
    this.#reachability.responded();
    this.progress.succeeded(CONNECTION);
  }

  /** Records the error of a call. */
  callFailed(error: unknown): void {
    const refusal = noSpaceOf(error);
    if (refusal === null) return;
    const now = this.#clock.now();
    const since = this.#noSpace?.since ?? now;
    this.#noSpace?.expiry.cancel();
    this.#noSpace = { since, expiry: this.#clock.after(NO_SPACE_GAP_MS, () => this.#endNoSpace()) };
    if (now - since >= STALL_MS) this.progress.failed(WRITES, refusal, since);
  }

  /** Records the response to a call. A full cluster still serves reads and deletes, so those show no recovery. */
  callSucceeded({ path }: { readonly path: string }, request: unknown, response: unknown): void {
    if (this.#noSpace !== null && usesSpace(path, request, response)) this.#endNoSpace();
  }

  #endNoSpace(): void {
    this.#noSpace?.expiry.cancel();
    this.#noSpace = null;
    this.progress.succeeded(WRITES);
  }
}

/** Whether a store that reports stalls covers this error, so that the work that failed with it need not warn. */
export function isReportedByStore(error: unknown): boolean {
  return hasCode(error, "UNAVAILABLE", "NO_LEADER", "TIMEOUT", "OUTCOME_UNKNOWN", "NO_SPACE");
}

function usesSpace(path: string, request: unknown, response: unknown): boolean {
  if (path !== methods.txn.path) return path === methods.put.path || path === methods.leaseGrant.path;
  const { succeeded } = (response as { readonly result: TxnResult }).result;
  return (request as TxnRequest)[succeeded ? "success" : "failure"].some(({ type }) => type === "put");
}
