/**
 * Manages the life cycle of one claim (an attempt to acquire a resource), from its first request to its removal.
 *
 *     waiting ──(grant)──▶ held ──(release, loss, close)──▶ removing ──▶ done
 *         └──(taken, error, abort, timeout, close)─────────────▲
 *
 * Removal starts after the holders' signals were aborted and the driver's last `acquire` has settled, so it also covers
 * a grant that arrives after the caller has stopped waiting.
 */
import type { QuorateError } from "../../errors.ts";
import { Backoff } from "../connection/backoff.ts";
import type { Outcome } from "../connection/overload/send-window.ts";
import { type EndSignal, hasCode, OperationContext } from "../context/operation-context.ts";
import { Lifetime } from "../session/lifetime.ts";
import { failureOf, sendCounted } from "./admission.ts";
import type { Claim, ClaimDriver, ClaimRequest, Grant } from "./driver.ts";
import { leaseClosed } from "./errors.ts";
import { Lease } from "./lease.ts";
import { Activity, isTransient, outlasts } from "./policy/failure-policy.ts";
import type { Runtime } from "./runtime.ts";

export type Demand = Omit<ClaimRequest, "id" | "lost" | "waiting">;

export interface Granted<C extends Claim = Claim> {
  readonly acquisition: Acquisition<C>;
  readonly fence: bigint;
  readonly lease: Lease;
}

/**
 * Acquires a resource through its driver, starting a new claim if one loses its lease. Returns null if the resource is
 * taken and the request is non-blocking.
 * @param activity pass one if the acquisition is part of long-running work
 */
export function contend<C extends Claim>(
  runtime: Runtime,
  driver: ClaimDriver<C>,
  demand: Demand,
  ctx: OperationContext,
  activity: Activity = new Activity(runtime.progress, demand.description, "call"),
): Promise<Granted<C> | null> {
  if (!demand.blocking || ctx.remainingMs === Infinity)
    return claimUntilGranted(runtime, driver, demand, ctx, activity);
  return runtime.lateWaiters.run(demand.description, ctx, activity, (waitCtx) => {
    if (waitCtx !== ctx) runtime.explainTimeout(ctx, activity);
    return claimUntilGranted(runtime, driver, demand, waitCtx, activity);
  });
}

async function claimUntilGranted<C extends Claim>(
  runtime: Runtime,
  driver: ClaimDriver<C>,
  demand: Demand,
  ctx: OperationContext,
  activity: Activity,
): Promise<Granted<C> | null> {
  const { description, blocking } = demand;
  // With "untilAcquired", the local queue can be occupied even though permits are free, so a non-blocking call bypasses
  // it.
  const queueing = blocking || driver.localQueue === "untilReleased" ? driver.localQueue : undefined;
  let backoff: Backoff | undefined;
  for (;;) {
    if (queueing !== undefined && !runtime.queue.tryEnter(description)) {
      if (!blocking) return null;
      await runtime.queue.enter(description, ctx);
      activity.hasWaited();
    }
    const ticket = runtime.window.enter("acquire", ctx.remainingMs);
    let isInWindow = true;
    // A claim leaves the window at its first response, so that waiting for a holder delays no other call.
    const leaveWindow = (outcome: Outcome): void => {
      if (!isInWindow) return;
      isInWindow = false;
      runtime.window.leave(ticket, outcome);
      if (outcome === "responded") runtime.lateWaiters.responded(description, runtime.clock.now() - ticket.sentAt);
    };
    let acquisition: Acquisition<C> | undefined;
    try {
      if (ticket.admitted !== null) {
        activity.awaitsAdmission = true;
        await ctx.race(ticket.admitted);
        ctx.throwIfDone();
        activity.awaitsAdmission = false;
      }
      acquisition = new Acquisition(runtime, driver, demand, queueing, activity, leaveWindow);
      activity.awaitsResponse = true;
      const granted = await acquisition.acquire(ctx);
      if (granted === null) await ctx.race(acquisition.release());
      return granted;
    } catch (error) {
      if (acquisition !== undefined) void acquisition.release();
      else if (queueing !== undefined) runtime.queue.leave(description);
      // The removal has entered the window by now, so no other call takes the capacity that it needs.
      leaveWindow(failureOf(ctx));
      if (acquisition === undefined || ctx.isDone || !hasCode(error, "SESSION_LOST")) throw error;
      backoff ??= new Backoff(runtime.random);
      await runtime.backOff(activity, ctx, backoff, error);
    } finally {
      activity.end();
    }
  }
}

export class Acquisition<C extends Claim = Claim> implements EndSignal {
  readonly claim: C;
  readonly description: string;
  readonly #runtime: Runtime;
  readonly #activity: Activity;
  readonly #leaveWindow: (outcome: Outcome) => void;
  /** The longest time for which the server keeps this claim without renewals. */
  readonly #takeoverMs: number;
  readonly #lifetime = new Lifetime();
  readonly #unsubscribe: (() => void)[] = [];
  /** The driver's queueing mode while this claim is at the head of the local queue, and undefined otherwise. */
  #queueing: ClaimDriver["localQueue"];
  #inFlight: Promise<Grant | null> | null = null;
  #lease: Lease | null = null;
  #ownsLease = false;
  #removal: Promise<void> | null = null;

  constructor(
    runtime: Runtime,
    driver: ClaimDriver<C>,
    { description, value, permits, blocking, ttlMs }: Demand,
    queueing: ClaimDriver["localQueue"],
    activity: Activity,
    leaveWindow: (outcome: Outcome) => void,
  ) {
    this.#leaveWindow = leaveWindow;
    this.description = description;
    this.#runtime = runtime;
    this.#activity = activity;
    this.#takeoverMs = Math.max(runtime.backend.capabilities.takeoverMs, 2 * (ttlMs ?? 0));
    this.#queueing = queueing;
    this.claim = driver.claim({
      id: runtime.nextId(),
      description,
      value,
      permits,
      blocking,
      ttlMs,
      waiting: () => {
        activity.progressed();
        leaveWindow("responded");
      },
      lost: (reason) => this.lose(reason),
    });
    this.#unsubscribe.push(
      runtime.open.onEnd(() => {
        this.#lifetime.end(leaseClosed(description));
        void this.release();
      }),
    );
  }

  async acquire(ctx: OperationContext): Promise<Granted<C> | null> {
    const attempt = (): Promise<Grant | null> => {
      this.#inFlight = this.claim.acquire(ctx);
      return this.#inFlight;
    };
    const keepsClaim = (error: unknown): boolean => {
      this.#leaveWindow("failed");
      return this.#activity.shouldResend(error);
    };
    const grant = await this.#runtime.retry(this.#activity, ctx, attempt, keepsClaim);
    this.#inFlight = null;
    this.#leaveWindow("responded");
    if (grant === null) return null;
    ctx.throwIfDone();
    const { clock, progress } = this.#runtime;
    const lease =
      grant.lease instanceof Lease ? grant.lease : new Lease(clock, this.description, grant.lease, progress);
    this.#lease = lease;
    this.#ownsLease = lease !== grant.lease;
    this.#unsubscribe.push(lease.onEnd((reason) => this.lose(reason)));
    if (this.#lifetime.reason !== null) throw this.#lifetime.reason;
    this.#runtime.lateWaiters.granted(this.description, ctx);
    if (this.#queueing === "untilAcquired") this.#leaveQueue();
    return { acquisition: this, fence: grant.fence, lease };
  }

  check(): boolean {
    return this.#removal === null && this.#lease?.check() === true && this.#lifetime.reason === null;
  }

  /** @throws QuorateError if the claim was lost or the client closed */
  assertNotLost(): void {
    if (!this.check() && this.#lifetime.reason !== null) throw this.#lifetime.reason;
  }

  /**
   * Calls `handle` if the claim is lost or the client closes, but not on release. Returns a function that unsubscribes.
   */
  onEnd(handle: (reason: QuorateError) => void): () => void {
    return this.#lifetime.onEnd(handle);
  }

  lose(reason: QuorateError): void {
    this.#lifetime.end(reason);
    // If the claim has not been granted yet, `acquire` throws the reason and its caller releases the claim.
    if (this.#lease !== null) void this.release();
  }

  /**
   * Removes the claim from the server, and resolves when it is removed or has expired. If the claim was lost or the
   * client has closed, resolves at once and removes it in the background.
   */
  release(): Promise<void> {
    this.#removal ??= this.#runtime.track(this.#remove());
    return this.#lifetime.reason === null ? this.#removal : Promise.resolve();
  }

  /** @throws QuorateError if the claim turns out to have been lost before its release */
  async assertHeldUntilRelease(): Promise<void> {
    // An outer hold of a reentrant lock may still use the claim.
    if (this.#removal === null || this.claim.lossAtRelease === undefined) return;
    const loss = await this.#runtime.awaited(this.claim.lossAtRelease());
    if (loss === null) return;
    // A release that was delayed by an outage can find the claim expired, although it outlasted the holder's work.
    if (this.#runtime.clock.now() >= (this.#lease?.heldUntil ?? 0)) return;
    throw loss;
  }

  async #remove(): Promise<void> {
    const runtime = this.#runtime;
    for (const unsubscribe of this.#unsubscribe) unsubscribe();
    if (this.#lease !== null) runtime.lateWaiters.shed(this.description);
    if (this.#ownsLease) this.#lease?.stop();
    // Avoids `using`, which costs about 0.3 µs more than `finally` on Node 26.
    const ctx = new OperationContext(runtime.clock, {}, runtime.connected);
    let lastAlive = runtime.clock.now();
    const mayExist = (): boolean => {
      // A claim that was never granted has no lease to check. Assume that it still exists, because the driver may have
      // attached it to its own session.
      if (this.#lease?.check() !== false) lastAlive = runtime.clock.now();
      return runtime.clock.now() - lastAlive < this.#takeoverMs;
    };
    // The server has accepted a claim that was granted, so a refusal to remove it may be temporary.
    const isTemporary = (error: unknown): boolean =>
      this.#lease === null ? isTransient(error) : outlasts(error, false);
    try {
      // A request still occupies the link after its caller has stopped waiting.
      const abandoned = this.#inFlight?.catch(() => null);
      if (abandoned !== undefined) await sendCounted(runtime.window, () => ctx.race(abandoned));
      await runtime.retry(
        this.description,
        ctx,
        () => sendCounted(runtime.window, () => this.claim.release(ctx)),
        (error) => isTemporary(error) && mayExist(),
      );
    } catch (error) {
      if (!ctx.isDone && !isTemporary(error)) throw error;
    } finally {
      ctx[Symbol.dispose]();
      this.#leaveQueue();
    }
  }

  #leaveQueue(): void {
    if (this.#queueing !== undefined) this.#runtime.queue.leave(this.description);
    this.#queueing = undefined;
  }
}
