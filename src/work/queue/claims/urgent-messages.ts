/**
 * Finds messages that are more urgent than those in the partitions that a scan lists, so that a priority holds even if
 * their partition's owner is busy. Each scan counts the keys above the priority of the previous scan. Those ranges are
 * usually empty, and are listed only if they are not.
 */

import { getPrefixOp, type Reads, type Results } from "../../../client/kv/multi-read.ts";
import { getOp } from "../../../client/kv/requests.ts";
import type { RequestOp } from "../../../shared/wire/kv.ts";
import { type Layout, messageIdOf } from "../../storage/layout.ts";
import { DEFAULT_PRIORITY } from "../store/send-options.ts";
import type { MessageCandidate } from "./claimer.ts";
import { unclaimedMessages } from "./listing.ts";

/** How many unclaimed messages to list per partition, at least. */
const MIN_KEYS = 64;

export class UrgentMessages {
  readonly #layout: Layout;
  /** The priority of the messages that the previous scan found. */
  #priority = DEFAULT_PRIORITY;
  readonly #claimCounts = new Map<number, number>();

  constructor(layout: Layout) {
    this.#layout = layout;
  }

  /** Returns the reads to include in a scan. */
  countOps(partitions: readonly number[]): readonly RequestOp[] {
    return this.#withHidden(partitions).map((partition) => this.#readOp(partition, { countOnly: true, maxCount: 1 }));
  }

  /**
   * Returns the unclaimed messages of `partitions` that are more urgent than `priority`.
   * @param counts the results of `countOps`; a partition without one is listed
   */
  async list(
    partitions: readonly number[],
    counts: readonly { readonly count: number }[],
    priority: number,
    read: <const Shape extends Reads>(reads: Shape) => Promise<Results<Shape>>,
  ): Promise<readonly MessageCandidate[]> {
    const layout = this.#layout;
    // The counts do not cover the priorities between the previous one and a less urgent one.
    const found = this.#withHidden(partitions).filter((_, at) => priority > this.#priority || counts[at]?.count !== 0);
    this.#priority = priority;
    if (found.length === 0 || priority === 0) return [];
    const results = await read(
      found.map((partition) => {
        const limit = MIN_KEYS + (this.#claimCounts.get(partition) ?? 0);
        return {
          ready: this.#readOp(partition, { keysOnly: true, limit, maxCount: 0 }),
          claims: getPrefixOp(layout.claims(partition), { keysOnly: true }),
        };
      }),
    );
    return results.flatMap(({ ready, claims }, at) => {
      const partition = found[at] as number;
      this.#claimCounts.set(partition, claims.kvs.length);
      return unclaimedMessages(layout, partition, ready.kvs, new Set(claims.kvs.map(({ key }) => messageIdOf(key))));
    });
  }

  #withHidden(partitions: readonly number[]): readonly number[] {
    return partitions.flatMap((partition) => this.#layout.withHidden(partition));
  }

  #readOp(partition: number, options: Parameters<typeof getOp>[1]): RequestOp {
    const ready = this.#layout.ready(partition);
    return getOp(ready, { rangeEnd: `${ready}${this.#priority}`, ...options });
  }
}
