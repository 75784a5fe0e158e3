/**
 * Tracks which definitions of a saga type are running. Each registers its shape under `saga/<type>//d/`, on its session's
 * lease. A process whose registration has failed, or was lost with its session, is recognized by the sagas that it claims.
 */

import { Backoff } from "../../client/connection/backoff.ts";
import type { CallOptions, Store } from "../../client/connection/store.ts";
import { hasCode, OperationContext } from "../../client/context/operation-context.ts";
import { getOp, prefixRange, putOp, rangeAt } from "../../client/kv/requests.ts";
import type { ByteString, KeyValue } from "../../shared/wire/kv.ts";
import type { SessionWriter } from "../ownership.ts";
import type { SagaKeys } from "./record.ts";

/** Long enough for an idle process to claim a saga that has just lost its owner. */
const OBSERVE_MS = 500;
/** Bounds the cost of a long backlog. Processes claim its first sagas first. */
const MAX_LIVE_KEYS = 2_000;

/** Keeps a definition registered, across sessions, until `signal` is aborted. Never rejects. */
export async function register(
  writer: SessionWriter,
  keys: SagaKeys,
  shape: string,
  signal: AbortSignal,
): Promise<void> {
  const { store } = writer;
  using ctx = new OperationContext(store.clock, { signal });
  const backoff = new Backoff(store.random, 100, 60_000);
  while (!ctx.isDone) {
    try {
      const batcher = await writer.current();
      const { session } = batcher;
      const key = `${keys.definitions}${session.id.toString(16)}.${session.nextNumber()}`;
      const request = { compare: [], success: [putOp(key, shape, session.id)], failure: [] };
      const { revision } = await batcher.add({ request });
      backoff.reset();
      using held = new OperationContext(store.clock, { signal }, session);
      await new Promise((resolve) => held.onEnd(resolve));
      if (session.check()) await batcher.discard(key, revision);
    } catch (error) {
      // Until a retry succeeds, this process is recognized by its claims.
      if (hasCode(error, "CLOSED", "PERMISSION_DENIED") || store.state.is === "closed") return;
    }
    if (!ctx.isDone) await new Promise<void>((resolve) => void store.clock.after(backoff.next(), resolve));
  }
}

interface Sample {
  readonly registrations: readonly KeyValue[];
  readonly live: readonly KeyValue[];
  /** The last key that the sample covers, or null if it is complete. */
  readonly until: ByteString | null;
}

/** One observation of a type's running definitions. It reads only what is needed, and caches it. */
export class RunningDefinitions {
  readonly #store: Store;
  readonly #keys: SagaKeys;
  readonly #call: CallOptions;
  #registrations: readonly KeyValue[] | null = null;
  #firstSample: { readonly sample: Sample; readonly owned: readonly string[] } | null = null;
  #claimed: readonly string[] | null = null;
  #isDenied = false;

  constructor(store: Store, keys: SagaKeys, call: CallOptions) {
    this.#store = store;
    this.#keys = keys;
    this.#call = call;
  }

  /**
   * Returns null if a running process can run sagas of this shape, or the user lacks the permission to find out.
   * Otherwise returns the shapes that are running.
   */
  async insteadOf(shape: string): Promise<readonly string[] | null> {
    if (this.#isDenied) return null;
    const matches = (other: string): boolean => shape === "" || other === "" || other === shape;
    try {
      this.#registrations ??= (await this.#sample(false)).registrations;
    } catch (error) {
      if (!hasCode(error, "PERMISSION_DENIED")) throw error;
      this.#isDenied = true;
      return null;
    }
    if (this.#registrations.some(({ value }) => matches(value))) return null;
    if (this.#firstSample === null) {
      const sample = await this.#sample(true);
      this.#firstSample = { sample, owned: this.#claimedBetween(sample, sample) };
    }
    if (this.#firstSample.owned.some(matches)) return null;
    this.#claimed ??= await this.#observeClaims(this.#firstSample.sample);
    const running = [...new Set(this.#registrations.map(({ value }) => value))];
    return [...running, ...this.#claimed].some(matches) ? null : running;
  }

  async #observeClaims(before: Sample): Promise<readonly string[]> {
    using ctx = new OperationContext(this.#store.clock, this.#call);
    await ctx.sleep(Math.min(OBSERVE_MS, (this.#call.timeoutMs ?? Number.POSITIVE_INFINITY) / 4));
    const after = await this.#sample(true);
    this.#registrations = after.registrations;
    return this.#claimedBetween(before, after);
  }

  /** Returns the shapes of the sagas that unregistered processes own in either sample, or finish between them. */
  #claimedBetween(before: Sample, after: Sample): readonly string[] {
    const registered = new Set(after.registrations.map(({ lease }) => lease));
    const [earlier, later] = [this.#byId(before), this.#byId(after)];
    const shapes = new Set<string>();
    for (const [id, liveKeys] of [...earlier, ...later]) {
      const status = liveKeys.get("a") ?? liveKeys.get("f");
      if (status === undefined) continue;
      const owner = liveKeys.get("o");
      const hasEnded = !later.has(id) && (after.until === null || status.key < after.until);
      // Any registered process may have ended a saga that was cancelled or had no shape.
      const needsMatch = !liveKeys.has("c") && (status.value !== "" || registered.size === 0);
      if (owner === undefined ? hasEnded && needsMatch : !registered.has(owner.lease)) shapes.add(status.value);
    }
    return [...shapes];
  }

  #byId({ live }: Sample): ReadonlyMap<string, ReadonlyMap<string, KeyValue>> {
    const sagas = new Map<string, Map<string, KeyValue>>();
    for (const kv of live) {
      const { id, letter } = this.#keys.parsed(kv.key);
      // The `x` key can outlast its saga.
      if (letter !== "x") sagas.set(id, (sagas.get(id) ?? new Map<string, KeyValue>()).set(letter, kv));
    }
    return sagas;
  }

  async #sample(withLive: boolean): Promise<Sample> {
    const success = [this.#keys.definitions, ...(withLive ? [this.#keys.live] : [])].map((prefix) =>
      getOp(prefix, { rangeEnd: prefixRange(prefix).rangeEnd, limit: MAX_LIVE_KEYS }),
    );
    const { responses } = await this.#store.txn({ compare: [], success, failure: [] }, this.#call);
    const { kvs: live, more } = withLive ? rangeAt(responses, 1) : { kvs: [], more: false };
    return { registrations: rangeAt(responses, 0).kvs, live, until: more ? (live.at(-1)?.key ?? null) : null };
  }
}
