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

export interface PartitionCountOptions {
  readonly key: ByteString;
  readonly expected: number;
  /** What to say where others have another number. */
  readonly mismatch: (stored: string) => QuorateError;
}

export class PartitionCount {
  readonly #store: Store;
  readonly #options: PartitionCountOptions;
  #verifying: Promise<void> | null = null;
  /** The cluster generation in which it was reached: a restored cluster may lack the key. */
  #verifiedGeneration = -1;

  constructor(store: Store, options: PartitionCountOptions) {
    this.#store = store;
    this.#options = options;
  }

  /** Whether it is known already: then nobody need wait. */
  get isVerified(): boolean {
    return this.#verifiedGeneration === clusterGeneration(this.#store);
  }

  /** @throws QuorateError `MISMATCH` */
  async verify(ctx: OperationContext): Promise<void> {
    if (this.isVerified) return;
    this.#verifying ??= this.#verify().finally(() => {
      this.#verifying = null;
    });
    await ctx.race(this.#verifying);
  }

  async #verify(): Promise<void> {
    const { key, expected, mismatch } = this.#options;
    const store = this.#store;
    // Who does not know whether it was the first finds out by the next attempt.
    const request = { compare: [isAbsent(key)], success: [putOp(key, `${expected}`)], failure: [getOp(key)] };
    using ctx = new OperationContext(store.clock);
    const backoff = new Backoff(store.random);
    let stored = (await store.range(rangeRequest(key))).kvs[0]?.value;
    while (stored === undefined) {
      try {
        const { succeeded, responses } = await store.txn(request);
        stored = succeeded ? `${expected}` : rangeAt(responses, 0).kvs[0]?.value;
      } catch (error) {
        if (!isResponseLost(error)) throw noSpaceOf(error) ?? error;
        await ctx.sleep(backoff.next());
      }
    }
    if (stored !== `${expected}`) throw mismatch(stored);
    this.#verifiedGeneration = clusterGeneration(store);
  }
}

const shared = new SharedState<PartitionCount>();

/** Returns the agreement that all of a store's handles with these terms share. */
export function sharedPartitionCount(store: Store, options: PartitionCountOptions): PartitionCount {
  return shared.get(store, `${options.expected} ${options.key}`, () => new PartitionCount(store, options));
}
