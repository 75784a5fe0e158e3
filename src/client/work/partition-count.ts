/**
 * What all programs that use a queue or a topic must take it to have, as a number: the first to come says it, at a key that
 * stays. With another number in one of them, messages would be where nobody looks, or a key's in two places.
 */

import type { QuorateError } from "../../errors.ts";
import type { ByteString } from "../../shared/wire/kv.ts";
import { Backoff } from "../connection/backoff.ts";
import { clusterGeneration } from "../connection/cluster-change.ts";
import { isResponseLost, noSpaceOf } from "../connection/no-space.ts";
import type { Store } from "../connection/store.ts";
import { OperationContext } from "../context/operation-context.ts";
import { getOp, isAbsent, putOp, rangeAt, rangeRequest } from "../kv/requests.ts";
import { SharedState } from "../session/shared-state.ts";

export interface Terms {
  readonly key: ByteString;
  readonly own: number;
  /** What to say where others have another number. */
  readonly mismatch: (found: string) => QuorateError;
}

export class Agreement {
  readonly #store: Store;
  readonly #terms: Terms;
  #reaching: Promise<void> | null = null;
  /** The cluster generation in which it was reached: a restored cluster may lack the key. */
  #reachedIn = -1;

  constructor(store: Store, terms: Terms) {
    this.#store = store;
    this.#terms = terms;
  }

  /** Whether it is known already: then nobody need wait. */
  get isReached(): boolean {
    return this.#reachedIn === clusterGeneration(this.#store);
  }

  /** @throws QuorateError `MISMATCH` */
  async reach(ctx: OperationContext): Promise<void> {
    if (this.isReached) return;
    this.#reaching ??= this.#reach().finally(() => {
      this.#reaching = null;
    });
    await ctx.race(this.#reaching);
  }

  async #reach(): Promise<void> {
    const { key, own, mismatch } = this.#terms;
    const store = this.#store;
    // Who does not know whether it was the first finds out by the next attempt.
    const request = { compare: [isAbsent(key)], success: [putOp(key, `${own}`)], failure: [getOp(key)] };
    using ctx = new OperationContext(store.clock);
    const backoff = new Backoff(store.random);
    let found = (await store.range(rangeRequest(key))).kvs[0]?.value;
    while (found === undefined) {
      try {
        const { succeeded, responses } = await store.txn(request);
        found = succeeded ? `${own}` : rangeAt(responses, 0).kvs[0]?.value;
      } catch (error) {
        if (!isResponseLost(error)) throw noSpaceOf(error) ?? error;
        await ctx.sleep(backoff.next());
      }
    }
    if (found !== `${own}`) throw mismatch(found);
    this.#reachedIn = clusterGeneration(store);
  }
}

const shared = new SharedState<Agreement>();

/** Returns the agreement that all of a store's handles with these terms share. */
export function sharedAgreement(store: Store, terms: Terms): Agreement {
  return shared.get(store, `${terms.own} ${terms.key}`, () => new Agreement(store, terms));
}
