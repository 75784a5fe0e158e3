/**
 * Updates a counter that is in the per-writer layout, or is to change its layout. `counter-layout.ts` has the keys.
 *
 *     add                                         put the session's part, and read all parts
 *     set, change of layout, a limit of parts     seal ──▶ fold the parts into `value`, together with the update
 *
 * All handles of one client and name share a writer, because a session must know the result of one addition before it
 * overwrites its part with the next.
 */

import type { ByteString, KeyValue, RangeRequest, ResponseOp } from "../../shared/wire/kv.ts";
import { Backoff } from "../connection/backoff.ts";
import type { ReadOptions } from "../connection/store.ts";
import { isRetryable, OperationContext } from "../context/operation-context.ts";
import { rangeAt, rangeRequest } from "../kv/requests.ts";
import { Turns } from "../kv/turns.ts";
import { patiently } from "../session/preliminary-request.ts";
import type { Session, SessionSource } from "../session/session.ts";
import { CounterBatcher } from "./counter-batcher.ts";
import { CounterKeys, type CounterState, valueAt } from "./counter-layout.ts";
import type { CounterLayout } from "./counter-options.ts";
import { outcomeUnknown } from "./errors.ts";
import { ATTEMPTS_BEFORE_BACKOFF, attemptOnce, conflictBackoff } from "./exactly-once-key.ts";

/**
 * How long a writer waits for another writer's fold, before it assumes a crash and folds the counter itself. It allows
 * for the round trip of a distant client.
 */
const FOLD_WAIT_MS = 500;

const sets = new Turns();

export type CounterUpdate = { readonly add: bigint } | { readonly set: bigint };

export function updated(value: bigint, update: CounterUpdate): bigint {
  return "add" in update ? value + update.add : update.set;
}

export class CounterWriter {
  readonly #source: SessionSource;
  readonly #prefix: ByteString;
  readonly #description: string;
  readonly #keys: CounterKeys;
  readonly #batcher: CounterBatcher;
  /** The state after the last update. It is valid only in its session, because a restore ends sessions. */
  #cached: { readonly session: Session; readonly state: CounterState } | null = null;
  /** The last seal that was waited for. The wait continues across calls, whose timeouts may be shorter. */
  #seal = { revision: 0, foldAt: 0 };

  constructor(source: SessionSource, prefix: ByteString, description: string) {
    this.#source = source;
    this.#prefix = prefix;
    this.#description = description;
    this.#keys = new CounterKeys(prefix, description);
    this.#batcher = new CounterBatcher(source.store.clock, description, (add, ctx, layout) =>
      this.#apply({ add }, ctx, layout),
    );
  }

  async get(options: ReadOptions): Promise<bigint> {
    return this.#keys.decode((await this.#source.store.range(this.#keys.range, options)).kvs).value;
  }

  /**
   * Applies an update and returns the value just before it.
   * @param layout the layout to leave the counter in; undefined keeps its layout
   */
  update(update: CounterUpdate, ctx: OperationContext, layout: CounterLayout | undefined): Promise<bigint> {
    return "add" in update ? this.#batcher.add(update.add, ctx, layout) : this.#set(update, ctx, layout);
  }

  async #set(update: CounterUpdate, ctx: OperationContext, layout: CounterLayout | undefined): Promise<bigint> {
    using _turn = await sets.take(this.#source, this.#prefix, ctx);
    return await this.#apply(update, ctx, layout);
  }

  async #apply(update: CounterUpdate, ctx: OperationContext, wanted: CounterLayout | undefined): Promise<bigint> {
    const { random } = this.#source.store;
    const backoff = conflictBackoff(random);
    let known = this.#cached;
    this.#cached = null;
    let ownSeal = 0;
    for (let conflicts = 0; ; ) {
      const session = await ctx.race(this.#source.current(ctx.callOptions()));
      let state = known?.session === session ? known.state : await this.#read(ctx);
      if (state.isSealed && state.baseRevision !== ownSeal) state = await this.#waitForFold(state, ctx);
      const layout = wanted ?? state.layout;
      const canFold = state.isSealed || state.layout === "single";
      const addition =
        !canFold && layout === "per-writer" && "add" in update
          ? this.#keys.addToPart(state, session.id, update.add, () => random.uint32())
          : null;
      const request =
        addition ?? (canFold ? this.#keys.fold(state, updated(state.value, update), layout) : this.#keys.seal(state));
      known = null;
      // Nothing is in flight, so a session that ended during the reads leaves no doubt about the outcome.
      if (!session.check()) continue;
      const settled = await attemptOnce(session, this.#prefix, request, ctx);
      if ("refused" in settled) {
        if (!this.#source.replaces) throw settled.refused;
      } else if (!settled.applied) {
        if (++conflicts < ATTEMPTS_BEFORE_BACKOFF) known = { session, state: this.#stateIn(settled.responses, 0) };
        else await ctx.sleep(backoff.next());
      } else if (canFold) {
        return state.value;
      } else if (addition !== null && "add" in update) {
        return (await this.#resultOf(session, settled.revision, settled.responses, ctx)) - update.add;
      } else {
        ownSeal = settled.revision;
        if (settled.responses !== null) known = { session, state: this.#stateIn(settled.responses, 1) };
      }
    }
  }

  /** Gives the writer that sealed the counter time to fold it. Otherwise, frequent additions could starve a `set`. */
  async #waitForFold(state: CounterState, ctx: OperationContext): Promise<CounterState> {
    const { clock, random } = this.#source.store;
    const backoff = conflictBackoff(random);
    while (state.isSealed) {
      if (this.#seal.revision !== state.baseRevision)
        this.#seal = { revision: state.baseRevision, foldAt: clock.now() + FOLD_WAIT_MS };
      if (clock.now() >= this.#seal.foldAt) break;
      await ctx.sleep(backoff.next());
      state = await this.#read(ctx);
    }
    return state;
  }

  /** Returns the value just after an addition to a part that was applied at `revision`. */
  async #resultOf(
    session: Session,
    revision: number,
    responses: readonly ResponseOp[] | null,
    ctx: OperationContext,
  ): Promise<bigint> {
    try {
      if (responses === null) return await this.#recoverResult(session, revision, ctx);
      this.#cached = { session, state: this.#stateIn(responses, 1) };
      return this.#cached.state.value;
    } catch (error) {
      // Any other code would tell the caller that nothing was written.
      throw outcomeUnknown(this.#description, error);
    }
  }

  /** Finds the result of an addition whose response was lost. It uses current keys, because history may be compacted. */
  async #recoverResult(session: Session, revision: number, callerCtx: OperationContext): Promise<bigint> {
    using ctx = new OperationContext(session.store.clock, {}, callerCtx, session);
    const backoff = new Backoff(session.store.random);
    for (;;) {
      try {
        const state = await this.#read(ctx);
        if (state.parts.some(({ kv }) => kv.modRevision === revision)) return valueAt(state, revision);
        const [saved] = await this.#range(rangeRequest(this.#keys.resultKey(session.id.toString(16))), ctx);
        const [savedRevision, value = ""] = saved?.value.split(":") ?? [];
        if (savedRevision === `${revision}`) return BigInt(value);
        // The counter's keys were deleted or overwritten through the key-value API.
        return this.#keys.decode(await this.#range({ ...this.#keys.range, revision }, ctx)).value;
      } catch (error) {
        if (!isRetryable(error)) throw error;
        await ctx.sleep(backoff.next());
      }
    }
  }

  #stateIn(responses: readonly ResponseOp[], index: number): CounterState {
    return this.#keys.decode(rangeAt(responses, index).kvs);
  }

  async #read(ctx: OperationContext): Promise<CounterState> {
    return this.#keys.decode(await this.#range(this.#keys.range, ctx));
  }

  async #range(request: RangeRequest, ctx: OperationContext): Promise<readonly KeyValue[]> {
    const { store } = this.#source;
    return (await patiently(store, ctx, () => store.range(request, ctx.callOptions()))).kvs;
  }
}
