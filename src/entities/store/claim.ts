/**
 * A claim asks other clients not to write an entity for a moment, so that a distant client or a transaction gets its write in.
 * It is only a hint: every write compares the record's revision, so safety never depends on a claim.
 */
import { Backoff } from "../../client/connection/backoff.ts";
import { OperationContext } from "../../client/context/operation-context.ts";
import { comparison, deleteOp, getOp, isAbsent, putOp } from "../../client/kv/requests.ts";
import type { ByteString, RequestOp, TxnRequest } from "../../shared/wire/kv.ts";
import type { Stored } from "./snapshot.ts";
import type { EntityTypeState } from "./type-state.ts";

/** How long others wait for one claim, by their own clocks. */
export const CLAIM_WAIT_MS = 500;
/** Its lease only removes the claim of a client that has died. */
export const CLAIM_KEEP_MS = 4_000;
const MIN_PAUSE_MS = 2;
const MAX_PAUSE_MS = 30;
/** A client that has lost lets the holder write several times. Coming back sooner would only cause more conflicts. */
const WRITES_PER_PAUSE = 8;

/** One call's or transaction's use of an entity's claim. */
export class Claim {
  readonly key: ByteString;
  readonly #state: EntityTypeState;
  /** Empty until a request that may take the claim has been sent. */
  #token = "";
  #awaited: { readonly modRevision: number; readonly until: number } | undefined;
  #backoff: Backoff | undefined;

  constructor(state: EntityTypeState, key: string) {
    this.key = state.keys.claim(key);
    this.#state = state;
  }

  get hasWaited(): boolean {
    return this.#awaited !== undefined;
  }

  /**
   * Returns how long to pause before reading the claim again, or 0 if it is absent, this one's or too old.
   * @param lostWriteMs how long the write took that has just lost to another client's
   */
  pauseFor(found: Stored | undefined, lostWriteMs = 0): number {
    if (found === undefined || found.value === this.#token) return 0;
    const { clock, random } = this.#state.store;
    const { modRevision } = found;
    if (modRevision !== this.#awaited?.modRevision) this.#awaited = { modRevision, until: clock.now() + CLAIM_WAIT_MS };
    if (clock.now() >= this.#awaited.until) return 0;
    this.#backoff ??= new Backoff(random, Math.max(MIN_PAUSE_MS, WRITES_PER_PAUSE * lostWriteMs), MAX_PAUSE_MS);
    return Math.max(1, this.#backoff.next());
  }

  /** Returns an operation that takes the claim if it is free. */
  async takeOp(): Promise<RequestOp> {
    return { type: "txn", request: { compare: [isAbsent(this.key)], success: [await this.#putOp()], failure: [] } };
  }

  /** Returns the claim as `takeOp` has stored it. */
  takenAt(modRevision: number): Stored {
    return { value: this.#token, modRevision };
  }

  /** Waits for other holders, and takes the claim. */
  async take(found: Stored | undefined, ctx: OperationContext): Promise<void> {
    for (;;) {
      const pauseMs = this.pauseFor(found);
      if (pauseMs > 0) await ctx.sleep(pauseMs);
      else {
        const compare = [comparison(this.key, { modRevision: found?.modRevision ?? 0 })];
        const request = { compare, success: [await ctx.race(this.#putOp())], failure: [] };
        if ((await (await ctx.race(this.#state.batcher())).add({ request, isDeferred: true }, ctx)).succeeded) return;
      }
      found = (await ctx.race(this.#state.reads.read([getOp(this.key)]))).kvs[0]?.[0];
    }
  }

  /** Call it after a write that has deleted the claim, or required its absence. */
  forget(): void {
    this.#token = "";
  }

  /** Deletes the claim in the background if this may hold it. If that fails, others wait a moment longer. */
  release(): void {
    if (this.#token === "") return;
    const compare = [comparison(this.key, { value: this.#token })];
    this.forget();
    const request = { compare, success: [deleteOp(this.key)], failure: [] };
    this.#write(request).catch(() => undefined);
  }

  async #write(request: TxnRequest): Promise<void> {
    using ctx = new OperationContext(this.#state.store.clock, { timeoutMs: CLAIM_WAIT_MS });
    await (await ctx.race(this.#state.batcher())).add({ request, isDeferred: true }, ctx);
  }

  async #putOp(): Promise<RequestOp> {
    const lease = await this.#state.lease(CLAIM_KEEP_MS);
    this.#token ||= this.#state.store.random.uint64().toString(36);
    return putOp(this.key, this.#token, lease);
  }
}
