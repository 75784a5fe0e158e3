/**
 * Remembers under which `keepMs` a `storeBarrier` has written its rows. A row keeps the lease that it was written with,
 * so the present `keepMs` says nothing about the rows of an older saga.
 *
 *     barrier/<name>//retention      [{"keepMs": …, "until": …}, …]
 *
 * An entry means that sagas which began up to `until` may have rows that are kept for only `keepMs`. It is written
 * before such a row. Processes with different settings each extend their own entry.
 */

import type { CallOptions } from "../../client/connection/store.ts";
import type { Encoded } from "../../client/kv/codec.ts";
import type { Kv } from "../../client/kv/kv.ts";
import type { Transaction } from "../../client/kv/transaction.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { bytesOf } from "../../shared/wire/byte-string.ts";
import type { ByteString } from "../../shared/wire/kv.ts";

interface Period {
  readonly keepMs: number;
  /** A saga's start time, in Unix milliseconds. */
  readonly until: number;
}

/** An entry is extended ahead of its use, so that a busy barrier writes it about once a minute. */
const MAX_LEAD_MS = 60_000;

export class BarrierRetention {
  readonly #kv: Kv;
  readonly #key: ByteString;
  readonly #keepMs: number;
  #coveredUntil = Number.NEGATIVE_INFINITY;

  constructor(kv: Kv, prefix: ByteString, keepMs: number) {
    this.#kv = kv;
    this.#key = `${prefix}retention`;
    this.#keepMs = keepMs;
  }

  /** Records that a saga which began at `startedAt` gets a row under this `keepMs`. */
  async cover(startedAt: number, call: CallOptions): Promise<void> {
    if (!Number.isFinite(startedAt) || startedAt <= this.#coveredUntil) return;
    const keepMs = this.#keepMs;
    const until = await this.#kv.transaction(async (tx) => {
      const periods = await this.#read(tx);
      const covering = periods.find((period) => period.keepMs <= keepMs && period.until >= startedAt);
      if (covering !== undefined) return covering.until;
      const own = { keepMs, until: startedAt + Math.min(keepMs / 4, MAX_LEAD_MS) };
      const others = periods.filter((period) => period.keepMs < keepMs || period.until > own.until);
      tx.put(bytesOf(this.#key), JSON.stringify([...others, own]));
      return own.until;
    }, call);
    this.#coveredUntil = Math.max(this.#coveredUntil, until);
  }

  /** Call this if the store may have lost writes. */
  invalidate(): void {
    this.#coveredUntil = Number.NEGATIVE_INFINITY;
  }

  /** Returns the shortest time for which the rows of a saga that began at `startedAt` are kept, in ms. */
  async keepMsOf(startedAt: number, tx: Transaction<Encoded, string>): Promise<number> {
    const periods = (await this.#read(tx)).filter(({ until }) => until >= startedAt);
    return Math.min(this.#keepMs, ...periods.map(({ keepMs }) => keepMs));
  }

  async #read(tx: Transaction<Encoded, string>): Promise<readonly Period[]> {
    const periods = (await tx.get(bytesOf(this.#key)))?.json<unknown>() ?? [];
    if (Array.isArray(periods) && periods.every(isPeriod)) return periods;
    const message = `the key ${this.#key} was not written by a barrier: check for other writers`;
    throw new QuorateError("MALFORMED", GrpcStatus.dataLoss, message);
  }
}

function isPeriod(value: Partial<Period> | null): value is Period {
  return typeof value?.keepMs === "number" && typeof value.until === "number";
}
