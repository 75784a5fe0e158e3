/**
 * One contender for a lock, permit or leadership. Each has its own session: Consul identifies a holder by its session,
 * and destroying the session makes requests that are still in flight fail.
 */
import { nodeClock } from "../../../shared/node/clock.ts";
import { hasCode, OperationContext } from "../../context/operation-context.ts";
import type { Claim, ClaimRequest, Grant } from "../../drivers/driver.ts";
import type { ConsulApi } from "./api.ts";
import {
  type Entry,
  encodeValue,
  type Operation,
  type Outcome,
  read,
  readAfter,
  type Snapshot,
  transact,
} from "./kv.ts";
import { ConsulSession, type SessionTerms } from "./session.ts";

const LOCK_DELAY_POLL_MS = 500;
/** A holder starts to watch its key only after this delay, so that briefly held locks do not use a connection. */
const WATCH_AFTER_MS = 100;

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
  /** Acquires the lock or permit, unless the state has changed. The last entry written is the holder's. */
  take(state: Snapshot, session: string, value: string): Promise<Outcome>;
  /** Removes the session's keys, so that destroying the session starts no lock delay. */
  leave(session: string): Promise<void>;
}

export class ConsulClaim implements Claim {
  readonly #api: ConsulApi;
  readonly #terms: SessionTerms;
  readonly #layout: Layout;
  readonly #request: ClaimRequest;
  #session: ConsulSession | undefined;

  constructor(api: ConsulApi, terms: SessionTerms, layout: Layout, request: ClaimRequest) {
    this.#api = api;
    this.#terms = terms;
    this.#layout = layout;
    this.#request = request;
  }

  async acquire(ctx: OperationContext): Promise<Grant | null> {
    const { description, blocking } = this.#request;
    const value = encodeValue(this.#request.value, description);
    let state = await read(this.#api, this.#layout.key, ctx);
    for (;;) {
      const outcome = await this.#attempt(state, value, ctx);
      if (typeof outcome !== "string") return outcome;
      if (outcome !== "conflict" && !blocking) return null;
      if (outcome === "delayed") await ctx.sleep(LOCK_DELAY_POLL_MS);
      state = await (outcome === "taken"
        ? readAfter(this.#api, this.#layout.key, state.index, { signal: ctx.signal })
        : read(this.#api, this.#layout.key, ctx));
    }
  }

  async release(): Promise<void> {
    const session = this.#session;
    if (session === undefined) return;
    session.lease.close();
    await this.#layout.leave(session.id).catch((error: unknown) => {
      if (!hasCode(error, "PERMISSION_DENIED")) throw error;
    });
    await session.destroy();
  }

  async proclaim(value: string, ctx: OperationContext): Promise<boolean> {
    const { description } = this.#request;
    const Value = encodeValue(value, description);
    const Session = this.#session?.id ?? "";
    for (;;) {
      const entry = this.#layout.heldBy(await read(this.#api, this.#layout.key, ctx), Session);
      if (entry === undefined) return false;
      const { Key, Flags, ModifyIndex: Index } = entry;
      // Checking the key's ModifyIndex keeps a delayed request from overwriting a later value.
      const operations: Operation[] = [
        { Verb: "check-index", Key, Index },
        { Verb: "lock", Key, Flags, Session, Value },
      ];
      if (typeof (await transact(this.#api, description, operations)) !== "string") return true;
    }
  }

  async #attempt(
    state: Snapshot,
    value: string,
    ctx: OperationContext,
  ): Promise<Grant | "taken" | "conflict" | "delayed"> {
    // The entry already exists if an earlier attempt succeeded and its response was lost.
    let entry = this.#session && this.#layout.heldBy(state, this.#session.id);
    if (entry === undefined && !this.#layout.isAvailable(state)) return "taken";
    this.#session ??= await ConsulSession.create(this.#api, this.#request.description, this.#terms);
    const session = this.#session;
    session.lease.assertHeld();
    ctx.throwIfDone();
    if (entry === undefined) {
      const outcome = await this.#layout.take(state, session.id, value);
      if (typeof outcome === "string") return outcome;
      entry = outcome.at(-1);
      if (entry === undefined) return "conflict";
    }
    // The watch fails when the hold ends. After any other failure, the lease's deadline still applies.
    const timer = nodeClock.after(WATCH_AFTER_MS, () => void this.#watch(session).catch(() => undefined));
    session.lease.onEnd(() => timer.cancel());
    return { fence: BigInt(entry.CreateIndex), lease: session.lease };
  }

  /** Ends the hold when its key is deleted or its session is destroyed. */
  async #watch(session: ConsulSession): Promise<void> {
    using holdCtx = new OperationContext(nodeClock, {}, session.lease);
    const options = { signal: holdCtx.signal, pollMs: this.#terms.ttlMs };
    let state: Snapshot | undefined;
    do state = await readAfter(this.#api, this.#layout.key, state?.index ?? 0, options);
    while (this.#layout.heldBy(state, session.id) !== undefined);
    session.lease.lose("its key was deleted or its Consul session was destroyed");
  }
}
