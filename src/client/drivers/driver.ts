/**
 * The interfaces that a backend implements. The `client/drivers/` module builds the public primitives on them, adding
 * validation, retries, renewal, deadlines, reentrancy, cleanup and diagnostics. It does not depend on any particular
 * backend.
 *
 * Drivers throw `QuorateError`, and `policy/failure-policy.ts` decides which errors are retried. Each request needs its
 * own time limit, because the `OperationContext` of an acquisition may have none. Reads and the methods of a claim must
 * be idempotent, and are also retried after `OUTCOME_UNKNOWN`.
 */
import type { QuorateError } from "../../errors.ts";
import type { ProgressMonitor } from "../connection/progress-monitor.ts";
import type { OperationContext } from "../context/operation-context.ts";
import type { Capabilities, ElectedLeader, RateLimiterStatus } from "../coordination/interfaces.ts";
import type { RateLimiterOptions } from "../coordination/rate-limiter.ts";
import type { Lease, LeaseTerms } from "./lease.ts";

export interface ClaimRequest {
  /** A unique ID of this claim: 32 hexadecimal digits. */
  readonly id: string;
  /** Describes the resource in error messages, such as `lock "invoice/42"`. */
  readonly description: string;
  /** The label of a lock or permit, or a candidate's initial value. */
  readonly value: string;
  /** The number of permits to take: 1, except for weighted semaphores. */
  readonly permits: number;
  /** False for `tryAcquire` and `timeoutMs: 0`. */
  readonly blocking: boolean;
  /** The TTL of this claim in ms, if it differs from the client's `sessionTtlMs`. It has passed `Backend.checkTtl`. */
  readonly ttlMs?: number | undefined;
  /**
   * Reports progress. The driver calls it whenever the server confirms that the claim has to wait, also after a retry.
   */
  readonly waiting: () => void;
  /** Ends the hold early. The driver calls it when it sees that its key was deleted or taken over. */
  readonly lost: (reason: QuorateError) => void;
}

export interface Grant {
  readonly fence: bigint;
  /**
   * Either the terms of a dedicated lease, which is renewed until the hold is released, or a session that the driver
   * owns.
   */
  readonly lease: LeaseTerms | Lease;
}

/** One attempt to acquire a resource, from its first request until its release. */
export interface Claim {
  /**
   * Waits for the resource, or returns null if it is taken and the request is not blocking. Called again after a
   * retryable error, so it must recognize the effect of a request whose response was lost.
   */
  acquire(ctx: OperationContext): Promise<Grant | null>;
  /**
   * Removes whatever the claim may have stored, and never another claim's data. Called after the last `acquire` has
   * settled, whatever its outcome, and again after a retryable error.
   */
  release(ctx: OperationContext): Promise<void>;
  /**
   * Called by `run()` after the release. Returns an error only if the server has shown that the claim no longer held
   * the resource, and never because of the claim's own release. It must not reject.
   */
  lossAtRelease?(): Promise<QuorateError | null>;
}

export interface LeaderClaim extends Claim {
  /**
   * Updates the leader's value. Returns false if the claim has lost leadership. Calls do not overlap each other, but
   * may overlap renewal and release.
   */
  proclaim(value: string, ctx: OperationContext): Promise<boolean>;
}

/** A holder or waiter, as the server knows it. */
export interface DriverContender {
  /** The label that the contender supplied, or whatever identifies a native client. Empty if there is nothing. */
  readonly label: string;
  /** The fencing token, or 0 if the contender has none. */
  readonly fence: bigint;
  readonly holds: boolean;
  /** Default 1. */
  readonly permits?: number;
  /** Set for read-write locks. */
  readonly side?: "read" | "write";
}

export interface ClaimDriver<C extends Claim = Claim> {
  /**
   * Queues one client's contenders for a name in FIFO order, so that one at a time contacts the server. The next one
   * starts when its predecessor has acquired the resource (`untilAcquired`) or released it (`untilReleased`). Default:
   * no queue.
   */
  readonly localQueue?: "untilAcquired" | "untilReleased";
  /** Creates a claim without doing any I/O. */
  claim(request: ClaimRequest): C;
}

export interface LockDriver<C extends Claim = Claim> extends ClaimDriver<C> {
  /**
   * Returns the holders, and then the waiters that the server knows, in queue order. Each side of a read-write lock
   * returns both sides.
   */
  contenders(ctx: OperationContext): Promise<readonly DriverContender[]>;
  /** Returns a holder for a `TIMEOUT` error. Implement it if that is much cheaper than `contenders`. */
  holder?(ctx: OperationContext): Promise<Pick<DriverContender, "label" | "fence"> | null>;
}

export interface ElectionDriver extends ClaimDriver<LeaderClaim> {
  leader(ctx: OperationContext): Promise<ElectedLeader | null>;
  /** Yields the current leader, then again whenever it may have changed. Restarted if it ends or fails retryably. */
  watch(ctx: OperationContext): AsyncIterable<ElectedLeader | null>;
}

/**
 * A backend's implementation of a counter. A write may throw a retryable error only if it had no effect. If the driver
 * cannot determine that, it throws `OUTCOME_UNKNOWN`.
 */
export interface CounterDriver {
  get(ctx: OperationContext): Promise<bigint>;
  /** Returns the new value. */
  add(delta: bigint, ctx: OperationContext): Promise<bigint>;
  /** Returns the previous value. */
  set(value: bigint, ctx: OperationContext): Promise<bigint>;
}

export interface RateLimiterDriver {
  /**
   * Counts `cost` and returns null. If it does not fit, returns the time to wait before the next attempt, in ms.
   * Retried like a counter's writes.
   */
  take(cost: number, ctx: OperationContext): Promise<number | null>;
  status(ctx: OperationContext): Promise<RateLimiterStatus>;
  /** Extends the pause to at least `durationMs` from now. 0 ends it. */
  pause(durationMs: number, ctx: OperationContext): Promise<void>;
}

/** A connected backend. Its factory methods receive validated names, do no I/O, and may throw `INVALID_ARGUMENT`. */
export interface Backend {
  readonly capabilities: Capabilities;
  /** The client's monitor. Pass it to every `Lease` that the backend creates. */
  readonly progress: ProgressMonitor;
  /** Sends a cheap request. Resolves if the server responds, even with a refusal. */
  ping(ctx: OperationContext): Promise<unknown>;
  /** @throws QuorateError `INVALID_ARGUMENT` if the backend cannot give a claim this TTL */
  checkTtl(ttlMs: number): void;
  lock(name: string): LockDriver;
  election(name: string): ElectionDriver;
  readWriteLock?(name: string): { readonly read: LockDriver; readonly write: LockDriver };
  semaphore?(name: string, permits: number): LockDriver;
  counter?(name: string): CounterDriver;
  rateLimiter?(name: string, options: RateLimiterOptions): RateLimiterDriver;
  /** Called once, after the claims were released. Must close every handle, at the latest when `ctx` ends. */
  close(ctx: OperationContext): Promise<void>;
}
