/**
 * Ensures that all clients of a named object use the same partition count. The first client stores its count under a
 * permanent key, and the others compare theirs with it. A client with a different count would write to partitions that
 * no consumer reads, or split the messages of one key across two partitions.
 */

import type { QuorateError } from "../../errors.ts";
import type { ByteString } from "../../shared/wire/kv.ts";
import { Backoff } from "../connection/backoff.ts";
import { clusterGeneration } from "../connection/cluster-change.ts";
import { isResponseLost, noSpaceOf } from "../connection/no-space.ts";
import type { Store } from "../connection/store.ts";
import { OperationContext } from "../context/operation-context.ts";
import { getOp, isAbsent, putOp, rangeAt, rangeRequest } from "../kv/requests.ts";
import { PreliminaryRequest } from "./preliminary-request.ts";
import { SharedState } from "./shared-state.ts";

export interface PartitionCountOptions {
  readonly key: ByteString;
  readonly expected: number;
  /** Creates the error to throw if the stored count differs from `expected`. */
  readonly mismatch: (stored: string) => QuorateError;
  /** Reads other settings at the same time. */
  readonly loadOthers?: () => Promise<void>;
}

export class PartitionCount {
  readonly #store: Store;
  readonly #options: PartitionCountOptions;
  readonly #verifying: PreliminaryRequest<void>;
  /**
   * The cluster generation in which the count was verified. A restored cluster may lack the key, so it is checked
   * again.
   */
  #verifiedGeneration = -1;

  constructor(store: Store, options: PartitionCountOptions) {
    this.#store = store;
    this.#options = options;
    this.#verifying = new PreliminaryRequest(store, () => this.#verify());
  }

  /** Whether the count is already verified, so that callers can skip `verify`. */
  get isVerified(): boolean {
    return this.#verifiedGeneration === clusterGeneration(this.#store);
  }

  /**
   * Stores the count if there is none, or else compares it with the stored one.
   * @throws QuorateError `MISMATCH`
   */
  async verify(ctx: OperationContext): Promise<void> {
    if (this.isVerified) return;
    await this.#verifying.join(ctx);
  }

  async #verify(): Promise<void> {
    const { key, expected, mismatch, loadOthers } = this.#options;
    const store = this.#store;
    // Safe to retry after a lost response: if the put was applied, the next attempt reads its value.
    const request = { compare: [isAbsent(key)], success: [putOp(key, `${expected}`)], failure: [getOp(key)] };
    using ctx = new OperationContext(store.clock);
    const backoff = new Backoff(store.random);
    const [{ kvs }] = await Promise.all([store.range(rangeRequest(key)), loadOthers?.()]);
    let stored = kvs[0]?.value;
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

/** Returns the instance shared by all of a store's handles that have the same key and count. */
export function sharedPartitionCount(store: Store, options: PartitionCountOptions): PartitionCount {
  return shared.get(store, `${options.expected} ${options.key}`, () => new PartitionCount(store, options));
}
