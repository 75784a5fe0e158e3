/**
 * An idempotency barrier for services that keep their data in the key-value store. Its rows are keys, written in the
 * same transaction as the service's own changes.
 *
 *     barrier/<name>//<branch>/<operation>      {"by": …, "result": …, "notStored": …}, on a lease of `keepMs`
 *     barrier/<name>//retention                 each `keepMs` that was used (barrier-retention.ts)
 */

import {
  jsonBytes,
  type Omission,
  type StoredResult,
  shorten,
  storedResult,
} from "../../client/codec/partial-result.ts";
import type { TypeNote } from "../../client/codec/type-note.ts";
import { hasCode, OperationContext } from "../../client/context/operation-context.ts";
import type { Encoded } from "../../client/kv/codec.ts";
import type { Kv } from "../../client/kv/kv.ts";
import { keyPart, namePrefix } from "../../client/kv/names.ts";
import { TRANSACTION, type Transaction, type TransactionOptions } from "../../client/kv/transaction.ts";
import { TtlLeases } from "../../client/session/ttl-leases.ts";
import { checkOptions } from "../../shared/arguments/check.ts";
import { type ClassRegistry, registryOf } from "../../shared/arguments/classes.ts";
import { tooLarge, warnNotStored } from "../../shared/arguments/result.ts";
import * as is from "../../shared/arguments/rules.ts";
import { period } from "../../shared/arguments/times.ts";
import { bytesOf } from "../../shared/wire/byte-string.ts";
import type { LeaseId } from "../../shared/wire/kv.ts";
import { refused } from "../saga/errors.ts";
import {
  BARRIER_KEEP_MS,
  type BarrierResult,
  type CallBarrier,
  cancelledBefore,
  checkRemembered,
  duplicateOf,
  malformedRow,
  parseCallKey,
} from "./barrier.ts";
import { BarrierRetention } from "./barrier-retention.ts";

/** Options of `storeBarrier`. */
export interface StoreBarrierOptions {
  /** How long calls are remembered, in ms; default one week. It should exceed the time for which a saga can retry or be stuck. */
  readonly keepMs?: number;
}

/** An idempotency barrier stored in the key-value store. */
export interface StoreBarrier extends CallBarrier<Transaction<Encoded, string>> {
  /**
   * @throws QuorateError `STEP_REFUSED`, or any error of `Kv.transaction`. After `OUTCOME_UNKNOWN`, retry with the same
   * key.
   */
  once<T>(
    key: string,
    work: (tx: Transaction<Encoded, string>) => Promise<T> | T,
    options?: TransactionOptions,
  ): Promise<BarrierResult<T>>;
}

interface Row {
  /** The operation that wrote the row: the row's own operation, the one that undoes it, or `UNDONE`. */
  readonly by: string;
  /** Set in the row of a confirm that followed a try, whose row may be too large to move to the same lease. */
  readonly tried?: true;
  readonly result?: unknown;
  readonly types?: TypeNote | undefined;
  readonly notStored?: Omission | undefined;
}

/** Replaces `by` in the row of a call that was undone. */
const UNDONE = "undone";
const LEASE_MARGIN_MS = 60_000;
/** The store's default request size limit. A larger result would make the commit fail. */
const MAX_RESULT_BYTES = 1.5 * 1024 * 1024;
/** A shortened result leaves space in the request for the work's own writes. */
const MAX_SHORTENED_BYTES = 1_400_000;
/** Writing a larger row again could push the work's transaction over the request size limit. */
const MAX_MOVED_BYTES = 16_384;

/**
 * Creates an idempotency barrier in the key-value store.
 * @param kv the keys that the service reads and writes through `tx`
 * @param name the service's name, used in the prefix of the barrier's keys
 * @throws QuorateError `INVALID_ARGUMENT`
 * @example
 * ```ts
 * const barrier = storeBarrier(q.kv, "stock");
 * const reserve = (key: string, item: string) =>
 *   barrier.once(key, async (tx) => {
 *     const left = Number((await tx.get(item))?.value ?? 0);
 *     if (left === 0) throw refused(`${item} is sold out`);
 *     tx.put(item, String(left - 1));
 *   });
 * ```
 */
export function storeBarrier(kv: Kv, name: string, options: StoreBarrierOptions = {}): StoreBarrier {
  is.objectWith("a Kv, such as q.kv", "store", "scope")(kv, "storeBarrier", "kv");
  const { keepMs = BARRIER_KEEP_MS } = checkOptions("storeBarrier", options, { keepMs: period });
  const prefix = namePrefix("barrier", name);
  const { store } = kv;
  const classes = registryOf(store);
  const retentionLeases = new TtlLeases(store, keepMs, LEASE_MARGIN_MS);
  const retention = new BarrierRetention(kv, prefix, keepMs);
  return {
    async once<T>(
      key: string,
      work: (tx: Transaction<Encoded, string>) => Promise<T> | T,
      options: TransactionOptions = {},
    ): Promise<BarrierResult<T>> {
      is.callback(work, "barrier.once", "work");
      options = checkOptions("barrier.once", options, TRANSACTION);
      const parts = await parseCallKey(key);
      const { branch, operation, undoes, refusedAfter, startedAt } = parts;
      const rowKey = (rowOperation: string): Uint8Array =>
        bytesOf(`${prefix}${keyPart(branch, "a branch")}/${rowOperation}`);
      using ctx = new OperationContext(store.clock, options);
      const runOnce = async (tx: Transaction<Encoded, string>, lease: LeaseId): Promise<BarrierResult<T>> => {
        const read = async (rowOperation: string): Promise<Row | null> => {
          const entry = await tx.get(rowKey(rowOperation));
          if (entry === null) return null;
          const row = entry.json<Partial<Row> | null>();
          if (typeof row?.by !== "string") throw malformedRow(key, row);
          return row as Row;
        };
        const put = (rowOperation: string, row: Row): void =>
          tx.put(rowKey(rowOperation), JSON.stringify(row), { lease });
        const [own, origin] = [await read(operation), undoes === null ? null : await read(undoes)];
        const isUndone = refusedAfter !== null && (await read(refusedAfter)) !== null;
        if (isUndone || (own !== null && own.by !== operation)) throw cancelledBefore(parts);
        if (operation === "cancel" && own === null && (await read("confirm")) !== null) return { did: "empty" };
        if (undoes !== null && (origin === null || origin.by === operation)) {
          if (own !== null) return { did: "empty" };
          if (origin === null && startedAt !== null) {
            const keptMs = await retention.keepMsOf(startedAt, tx);
            checkRemembered(parts, store.clock.wallClock() - keptMs);
          }
          for (const rowOperation of [undoes, operation]) put(rowOperation, { by: operation });
          return { did: "empty" };
        }
        if (own !== null)
          return duplicateOf(key, { value: own.result, types: own.types, notStored: own.notStored }, classes);
        if (operation === "try" && (await read("confirm"))?.tried === true) {
          throw refused(
            `${branch} was already confirmed, so its try was rejected: use a new ID, or leave out uniqueKeys: false`,
          );
        }
        const result = await work(tx);
        // Move the branch's first row to this call's lease, so that neither row outlives the other.
        if (undoes !== null) put(undoes, { by: UNDONE });
        const { value, types, notStored } = rowResult(
          result,
          `storeBarrier ${JSON.stringify(name)}: the result`,
          classes,
        );
        const tried = operation === "confirm" ? await read("try") : null;
        put(operation, { by: operation, result: value, types, notStored, ...(tried === null ? {} : { tried: true }) });
        if (tried !== null && jsonBytes(tried) <= MAX_MOVED_BYTES) put("try", tried);
        return { did: "done", result };
      };
      const attempt = async (): Promise<BarrierResult<T>> => {
        if (undoes === null && startedAt !== null) await retention.cover(startedAt, ctx.callOptions());
        const lease = await retentionLeases.lease(ctx);
        return await kv.transaction((tx) => runOnce(tx, lease), options);
      };
      try {
        return await attempt();
      } catch (error) {
        if (!hasCode(error, "LEASE_NOT_FOUND")) throw error;
        // The rows' lease may have disappeared early, for example because the store was restored from a backup.
        retentionLeases.retire();
        retention.invalidate();
        return await attempt();
      }
    },
  };
}

function rowResult(result: unknown, description: string, classes: ClassRegistry): StoredResult {
  const stored = storedResult(result, description, { classes });
  const bytes = jsonBytes(stored.value);
  if (bytes <= MAX_RESULT_BYTES) return stored;
  const why = tooLarge(bytes, MAX_RESULT_BYTES);
  warnNotStored(description, why);
  return shorten(stored, MAX_SHORTENED_BYTES, why, classes);
}
