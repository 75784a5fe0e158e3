/**
 * One contender for a lock, permit or leadership. It shares its session with the client's claims on other keys, so a
 * write whose outcome is unknown can still be applied after the release. The session then admits no new claims, and is
 * destroyed after the last one. Until then, the released claim removes its key if it reappears.
 */

import { hasCode, OperationContext } from "../../client/context/operation-context.ts";
import type {
  Claim,
  ClaimRequest,
  DriverContender,
  Grant,
  LeaderClaim,
  LockDriver,
} from "../../client/drivers/driver.ts";
import { leaseLost } from "../../client/drivers/errors.ts";
import { Activity, isTransient } from "../../client/drivers/policy/failure-policy.ts";
import { QuorateError } from "../../errors.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import { outsideTrace } from "../../shared/tracing/context.ts";
import type { ConsulApi } from "./api.ts";
import type { KeyWatcher } from "./key-watcher.ts";
import { type Entry, encodeValue, type Operation, type Outcome, read, type Snapshot, textOf, transact } from "./kv.ts";
import type { ConsulSession } from "./session.ts";
import type { SessionPool, SharedSession } from "./session-pool.ts";
import type { SessionTerms } from "./session-terms.ts";

const LOCK_DELAY_POLL_MS = 500;
/** A holder starts to watch its key only after this delay, so that briefly held locks do not use a connection. */
const WATCH_AFTER_MS = 100;

/** What the claims of one client share. */
export interface ClaimEnvironment {
  readonly api: ConsulApi;
  readonly sessions: SessionPool;
  readonly watcher: KeyWatcher;
  /** Returns the session settings for a claim's own TTL, or else the client's. */
  readonly termsOf: (ttlMs: number | undefined) => SessionTerms;
}

/** How a lock or a semaphore is stored. */
export interface Layout {
  /** The key or prefix that holds the state. */
  readonly key: string;
  /** The entry that makes `session` a holder. Its `CreateIndex` is the fencing token. */
  heldBy(state: Snapshot, session: string): Entry | undefined;
  /**
   * Returns true if the lock or a permit is free.
   * @throws QuorateError MISMATCH if the keys hold data that does not match this layout
   */
  isAvailable(state: Snapshot): boolean;
  /**
   * Returns the entries of the holders and of the waiters that store one.
   * @throws QuorateError MISMATCH if the keys hold another kind of data
   */
  contenders(state: Snapshot): readonly Entry[];
  /** Acquires the lock or permit, unless the state has changed. The last entry written is the holder's. */
  take(state: Snapshot, session: string, value: string): Promise<Outcome>;
  /** Removes the session's keys, so that the end of the session starts no lock delay. Returns whether it was a holder. */
  leave(session: string): Promise<boolean>;
}

export function driverOf(environment: ClaimEnvironment, layout: Layout): LockDriver<LeaderClaim> {
  return {
    localQueue: "untilAcquired",
    claim: (request) => new ConsulClaim(environment, layout, request),
    async contenders(ctx) {
      const state = await read(environment.api, layout.key, ctx);
      const contenderOf = (entry: Entry): DriverContender => ({
        label: textOf(entry),
        fence: BigInt(entry.CreateIndex),
        holds: layout.heldBy(state, entry.Session ?? "") !== undefined,
      });
      const contenders = layout.contenders(state).map(contenderOf);
      return contenders.sort((a, b) => Number(b.holds) - Number(a.holds) || Number(a.fence - b.fence));
    },
  };
}

function keyLost(description: string): QuorateError {
  return leaseLost(description, "its key was deleted or its Consul session was destroyed");
}

class ConsulClaim implements Claim {
  readonly #environment: ClaimEnvironment;
  readonly #api: ConsulApi;
  readonly #layout: Layout;
  readonly #request: ClaimRequest;
  #member: { readonly shared: SharedSession; readonly session: ConsulSession } | undefined;
  /** The `CreateIndex` of the holder's entry, or 0 before the grant. */
  #fence = 0;
  /** Whether the key may be, or may later become, locked without the claim knowing. */
  #isUncertain = false;
  #isRemoved = false;
  #isReleaseSent = false;
  #wasMissing = false;
  #stopWatching: (() => void) | undefined;

  constructor(environment: ClaimEnvironment, layout: Layout, request: ClaimRequest) {
    this.#environment = environment;
    this.#api = environment.api;
    this.#layout = layout;
    this.#request = request;
  }

  async acquire(ctx: OperationContext): Promise<Grant | null> {
    const { description, blocking, waiting } = this.#request;
    const { key } = this.#layout;
    const value = encodeValue(this.#request.value, description);
    let state = await read(this.#api, key, ctx);
    for (;;) {
      const outcome = await this.#attempt(state, value, ctx);
      if (typeof outcome !== "string") return outcome;
      if (outcome !== "conflict") {
        if (!blocking) return null;
        waiting();
      }
      if (outcome === "delayed") await ctx.sleep(LOCK_DELAY_POLL_MS);
      state = await (outcome === "taken"
        ? this.#environment.watcher.next(key, state, "waiter", ctx.signal)
        : read(this.#api, key, ctx));
    }
  }

  async release(): Promise<void> {
    if (this.#member === undefined) return;
    const { shared, session } = this.#member;
    const { key } = this.#layout;
    this.#stopWatching?.();
    let refusal: unknown;
    try {
      if (!this.#isRemoved && (this.#fence > 0 || this.#isUncertain)) {
        const isFirst = !this.#isReleaseSent;
        this.#isReleaseSent = true;
        this.#wasMissing = !(await this.#layout.leave(session.id)) && isFirst;
      }
      this.#isRemoved = true;
    } catch (error) {
      if (!hasCode(error, "UNAVAILABLE")) shared.retire();
      shared.releaseFailed(key);
      if (isTransient(error)) throw error;
      refusal = error;
    }
    // If this was the session's last claim, destroying the session also removes a key whose deletion was refused.
    await shared.leave(key);
    if (!session.lease.check() || (refusal === undefined && !this.#isUncertain)) return;
    void outsideTrace(() =>
      this.#follow(session, new OperationContext(nodeClock, {}, session.lease), async (entry) => {
        if (entry !== undefined) await this.#layout.leave(session.id);
      }),
    );
    if (refusal !== undefined) throw refusal;
  }

  async lossAtRelease(): Promise<QuorateError | null> {
    return this.#wasMissing ? keyLost(this.#request.description) : null;
  }

  async proclaim(value: string, ctx: OperationContext): Promise<boolean> {
    const { description } = this.#request;
    const Value = encodeValue(value, description);
    const Session = this.#member?.session.id ?? "";
    for (;;) {
      const entry = this.#layout.heldBy(await read(this.#api, this.#layout.key, ctx), Session);
      // After a release, a later claim may hold the key with the same session.
      if (entry?.CreateIndex !== this.#fence) return false;
      const { Key, Flags, ModifyIndex: Index } = entry;
      // Checking the key's ModifyIndex keeps a delayed request from overwriting a later value.
      const operations: Operation[] = [
        { Verb: "check-index", Key, Index },
        { Verb: "lock", Key, Flags, Session, Value },
      ];
      if (typeof (await transact(this.#api, description, operations, ctx.signal)) !== "string") return true;
    }
  }

  async #attempt(
    state: Snapshot,
    value: string,
    ctx: OperationContext,
  ): Promise<Grant | "taken" | "conflict" | "delayed"> {
    const { sessions, termsOf } = this.#environment;
    // The entry already exists if an earlier attempt succeeded and its response was lost.
    let entry = this.#member && this.#layout.heldBy(state, this.#member.session.id);
    if (entry === undefined && !this.#layout.isAvailable(state)) return "taken";
    this.#member ??= await sessions.join(this.#layout.key, termsOf(this.#request.ttlMs));
    const { shared, session } = this.#member;
    session.lease.assertHeld();
    ctx.throwIfDone();
    if (entry === undefined) {
      const outcome = await this.#layout.take(state, session.id, value).catch((error: unknown) => {
        if (hasCode(error, "SESSION_LOST")) session.lease.lose("it expired or was removed on the server");
        if (hasCode(error, "OUTCOME_UNKNOWN")) {
          this.#isUncertain = true;
          shared.retire();
        }
        throw error;
      });
      if (typeof outcome === "string") return outcome;
      entry = outcome.at(-1);
      if (entry === undefined) return "conflict";
    }
    this.#fence = entry.CreateIndex;
    this.#watchHold(session);
    return { fence: BigInt(entry.CreateIndex), lease: session.lease };
  }

  /** Ends the hold when its key is deleted or its session ends. */
  #watchHold(session: ConsulSession): void {
    const { description, lost } = this.#request;
    const { lease } = session;
    let ctx: OperationContext | undefined;
    const timer = nodeClock.after(WATCH_AFTER_MS, () => {
      ctx = new OperationContext(nodeClock, {}, lease);
      void this.#follow(session, ctx, async (entry) => {
        if (entry?.CreateIndex !== this.#fence) lost(keyLost(description));
      });
    });
    // The session's error does not name the resource.
    const unsubscribe = lease.onEnd(({ code, status, message, retryable, cause }) => {
      const named = message.replace(lease.description, () => description);
      lost(new QuorateError(code, status, named, { retryable, cause }));
    });
    this.#stopWatching = (): void => {
      timer.cancel();
      unsubscribe();
      ctx?.cancel(leaseLost(description, "it was released"));
    };
  }

  /** Passes the session's entry to `handle` whenever it may have changed, until `ctx` ends. Never rejects. */
  async #follow(
    { id }: ConsulSession,
    ctx: OperationContext,
    handle: (entry: Entry | undefined) => Promise<void>,
  ): Promise<void> {
    const { key } = this.#layout;
    const { signal } = ctx;
    const activity = new Activity(this.#api.progress, this.#request.description, "longRunning");
    let state: Snapshot | undefined;
    const step = async (): Promise<void> => {
      const seen = state;
      state = undefined;
      const next = await (seen
        ? this.#environment.watcher.next(key, seen, "holder", signal)
        : read(this.#api, key, ctx));
      await handle(this.#layout.heldBy(next, id));
      state = next;
    };
    // The server has accepted this claim, so a refusal may be temporary.
    activity.progressed();
    try {
      while (!ctx.isDone) await this.#api.retry(activity, step, { signal, background: true });
    } catch {
      // The lease's deadline still applies.
    } finally {
      ctx[Symbol.dispose]();
    }
  }
}
