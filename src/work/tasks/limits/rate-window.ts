/**
 * The rate window of a limit key or a type: a counter on a lease, which the worker that opened it ends on time. It counts
 * the starts in the window, including those that admission has reserved. The windows that a worker opens at the same time
 * share a lease.
 */

import type { Store } from "../../../client/connection/store.ts";
import { hasCode, type OperationContext } from "../../../client/context/operation-context.ts";
import { comparison, putOp } from "../../../client/kv/requests.ts";
import { endWindowAfter } from "../../../client/kv/window-lease.ts";
import type { ByteString, KeyValue, LeaseId, TxnRequest } from "../../../shared/wire/kv.ts";
import { sendShared } from "../../storage/shared-commits.ts";
import type { Change } from "../format/events.ts";
import type { KeyLimits } from "../store/options/options.ts";

export type Rate = NonNullable<KeyLimits["rate"]>;

/** A window's counter as read from the store. `kv` is undefined if no window is open. */
export interface RateWindow {
  readonly key: ByteString;
  readonly kv: KeyValue | undefined;
}

interface Counted {
  readonly rate: Rate | undefined;
  readonly window: RateWindow;
  readonly change: number;
}

/** A lease for the windows that were to be opened while its grant was in flight. */
interface WindowLease {
  readonly id: Promise<LeaseId>;
  /** The number of those whose transaction has not ended. */
  opening: number;
  hasWindow: boolean;
  /** Whether a transaction has ended with an error, and so may still open its window. */
  isInDoubt: boolean;
}

export function countOf({ kv }: Pick<RateWindow, "kv">): number {
  return Number(kv?.value ?? 0);
}

/** Whether the admission that wrote `slot` was counted in this window. */
export function isReservedIn({ kv }: Pick<RateWindow, "kv">, slot: Pick<KeyValue, "modRevision">): boolean {
  return kv !== undefined && slot.modRevision >= kv.createRevision;
}

export class RateWindows {
  readonly #store: Store;
  /** The leases whose grant is in flight, by TTL in seconds. */
  readonly #granting = new Map<number, WindowLease>();

  constructor(store: Store) {
    this.#store = store;
  }

  /**
   * Commits `changes` atomically and adds `change` to the window's count, opening a window if necessary. Concurrent calls
   * share a commit. Returns false if a comparison failed or the window has changed since it was read.
   * @param counted its rate is undefined if the task type has no rate limit, in which case the window is ignored
   * @param onCounted gets the create revision of the window after the commit
   */
  async commit(
    counted: Counted,
    changes: readonly Change[],
    ctx: OperationContext,
    onCounted?: (openedAt: number) => void,
  ): Promise<boolean> {
    const writes = {
      compare: changes.flatMap(({ compare }) => compare),
      success: changes.flatMap(({ success }) => success),
    };
    const wakeKeys = [...new Set(changes.flatMap((change) => change.wakeKeys))];
    const result = await this.send(counted, writes, ctx, (request) =>
      ctx.race(sendShared(this.#store, { request, wakeKeys }, ctx)),
    );
    if (result !== null) onCounted?.(counted.window.kv?.createRevision ?? result.revision);
    return result !== null;
  }

  /** Like `commit`, with the caller's way to send the transaction. Returns its result, or null if it has failed. */
  async send<Result extends { readonly succeeded: boolean }>(
    { rate, window, change }: Counted,
    writes: Pick<TxnRequest, "compare" | "success">,
    ctx: OperationContext,
    send: (request: TxnRequest) => Promise<Result>,
  ): Promise<Result | null> {
    const { key, kv } = window;
    const sendWith = async (lease: LeaseId): Promise<Result | null> => {
      const [compare, success] = [[...writes.compare], [...writes.success]];
      if (rate !== undefined && change !== 0) {
        compare.push(comparison(key, { modRevision: kv?.modRevision ?? 0 }));
        success.push(putOp(key, `${countOf(window) + change}`, lease));
      } else if (rate !== undefined) {
        compare.push(comparison(key, { createRevision: kv?.createRevision ?? 0 }));
      }
      try {
        const result = await send({ compare, success, failure: [] });
        return result.succeeded ? result : null;
      } catch (error) {
        if (hasCode(error, "LEASE_NOT_FOUND")) return null;
        throw error;
      }
    };
    if (rate === undefined || change <= 0 || kv !== undefined) return await sendWith(kv?.lease ?? 0n);
    return await this.#open(Math.ceil(rate.windowMs / 1_000), sendWith, ctx);
  }

  async #open<Result>(
    ttlSeconds: number,
    sendWith: (lease: LeaseId) => Promise<Result | null>,
    ctx: OperationContext,
  ): Promise<Result | null> {
    ctx.throwIfDone();
    const lease = this.#granting.get(ttlSeconds) ?? this.#grant(ttlSeconds);
    lease.opening += 1;
    try {
      const result = await sendWith(await ctx.race(lease.id));
      if (result !== null) lease.hasWindow = true;
      return result;
    } catch (error) {
      lease.isInDoubt = true;
      throw error;
    } finally {
      // An earlier end would shorten the window that opens last. A lease that is in doubt is left to expire.
      if (--lease.opening === 0 && !lease.isInDoubt) this.#end(await lease.id, lease.hasWindow, ttlSeconds);
    }
  }

  #grant(ttlSeconds: number): WindowLease {
    const granted = this.#store.grantLease(ttlSeconds, 0n).finally(() => this.#granting.delete(ttlSeconds));
    const lease = { id: granted.then(({ id }) => id), opening: 0, hasWindow: false, isInDoubt: false };
    this.#granting.set(ttlSeconds, lease);
    return lease;
  }

  #end(lease: LeaseId, hasWindow: boolean, ttlSeconds: number): void {
    if (hasWindow) endWindowAfter(this.#store, lease, ttlSeconds * 1_000);
    // Errors are ignored, because the lease expires anyway.
    else this.#store.revokeLease(lease).catch(() => undefined);
  }
}
