/**
 * Unique integer IDs: 1, 2, 3, … A generator reserves a block of IDs with one write, and then issues them locally.
 *
 *     ids/<name>//next                   the last reserved ID, in decimal
 *     ids/<name>//writer/<lease>         see `exactly-once-key.ts`
 *
 * Guarantees: each ID is issued at most once, and the IDs of one generator increase.
 *
 * Not guaranteed: IDs may have gaps. The rest of a block is lost when its process exits, and a whole block may be lost
 * when the outcome of a reservation stays unknown. IDs of different generators are not ordered; use `counter.ts` for
 * that.
 */

import { checkOptions, type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { clusterGeneration } from "../connection/cluster-change.ts";
import type { CallOptions } from "../connection/store.ts";
import { OperationContext } from "../context/operation-context.ts";
import { describeNamed, namePrefix } from "../kv/names.ts";
import { clusterContext } from "../session/cluster-context.ts";
import { isOutage, PreliminaryRequest } from "../session/preliminary-request.ts";
import type { SessionSource } from "../session/session.ts";
import { parseCounterValue } from "./counter.ts";
import { ExactlyOnceKey } from "./exactly-once-key.ts";

/** Options for `BlockIds`. */
export interface BlockIdsOptions {
  /** IDs reserved per request. Larger blocks mean fewer requests and larger gaps. Default 1000. */
  readonly blockSize?: number;
}

const BLOCK_IDS: Spec<BlockIdsOptions> = { blockSize: is.integer(1) };

/**
 * Generates unique integer IDs. Each generator reserves a block at a time, so IDs have gaps. Reuse the object.
 *
 * Canceling one `next()` does not affect other callers. It fails with `OUTCOME_UNKNOWN` if the cluster is unreachable
 * for ten minutes: call it again, which may skip one block.
 */
export class BlockIds {
  readonly name: string;
  readonly #source: SessionSource;
  readonly #valueKey: ExactlyOnceKey;
  readonly #description: string;
  readonly #blockSize: bigint;
  #next = 0n;
  #end = 0n;
  #generation = 0;
  readonly #reservation: PreliminaryRequest<void>;

  /** @throws QuorateError `INVALID_ARGUMENT` if the name or `blockSize` is invalid */
  constructor(source: SessionSource, name: string, options: BlockIdsOptions = {}) {
    const { blockSize = 1_000 } = checkOptions("blockIds", options, BLOCK_IDS);
    this.name = name;
    this.#source = source;
    this.#description = describeNamed("ids", name);
    this.#blockSize = BigInt(blockSize);
    this.#valueKey = new ExactlyOnceKey(source, namePrefix("ids", name), "next", this.#description);
    this.#reservation = new PreliminaryRequest(source.store, () => this.#reserveBlock(), isOutage);
  }

  /** Returns the next ID. IDs start at 1. */
  async next(options?: CallOptions): Promise<bigint> {
    if (options !== undefined) options = checkOptions("blockIds.next", options, is.CALL);
    // After a cluster restore, another client may reserve the current block again, so discard its unused IDs.
    if (this.#generation !== clusterGeneration(this.#source.store)) this.#next = this.#end;
    if (this.#next === this.#end) {
      using ctx = clusterContext(this.#source.store, { ...options, label: this.#description });
      while (this.#next === this.#end) await this.#reservation.join(ctx);
    }
    this.#next += 1n;
    return this.#next;
  }

  async #reserveBlock(): Promise<void> {
    using ctx = new OperationContext(this.#source.store.clock, { label: this.#description });
    this.#end = await this.#valueKey.updateInContext((value) => {
      const end = parseCounterValue(value, this.#description) + this.#blockSize;
      return { value: end.toString(), result: end };
    }, ctx);
    this.#next = this.#end - this.#blockSize;
    this.#generation = clusterGeneration(this.#source.store);
  }
}
