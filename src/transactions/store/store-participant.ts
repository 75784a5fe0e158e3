/**
 * A transaction participant for the key-value store of a Quorate or etcd cluster, either the coordinator's or another.
 *
 * `docs/transactions/two-phase-commit.md` lists the guarantees, `store-branch.ts` describes the protocol, and `layout.ts` the
 * keys.
 */

import type { CallOptions, Store } from "../../client/connection/store.ts";
import { hasCode, OperationContext } from "../../client/context/operation-context.ts";
import { deleteOp, isCreatedAt, prefixRange, putOp, rangeRequest } from "../../client/kv/requests.ts";
import { matchAcrossCopies } from "../../errors.ts";
import { invalidArgument } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import type { KeyValue, LeaseId, RequestOp } from "../../shared/wire/kv.ts";
import { isParticipantName, TRANSACTION_PREFIX } from "../names.ts";
import type { BranchStatus, Participant, TransactionName, TransactionRecords } from "../participant.ts";
import { BRANCHES, type BranchRecord, branchKey, decodeBranch, rangeLock, readLock, writeLock } from "./layout.ts";
import { StoreBranch } from "./store-branch.ts";
import { StoreRecords } from "./store-records.ts";

/** A key-value store as a transaction participant. Created by `storeParticipant`. */
export class StoreParticipant implements Participant<StoreBranch> {
  static {
    matchAcrossCopies(this, "StoreParticipant");
  }

  readonly name: string;
  readonly store: Store;
  readonly records: TransactionRecords;

  constructor(name: string, store: Store) {
    this.name = name;
    this.store = store;
    this.records = new StoreRecords(store);
  }

  async begin(transaction: TransactionName, call: CallOptions): Promise<StoreBranch> {
    return new StoreBranch(this.name, this.store, transaction, call);
  }

  async commit(transaction: TransactionName, call: CallOptions): Promise<void> {
    using ctx = new OperationContext(this.store.clock, call);
    const expiredLeases = new Set<LeaseId>();
    for (;;) {
      const kv = await this.#readRecord(transaction, ctx);
      if (kv === null) return;
      const record = decodeBranch(kv);
      const writes = [...record.writes].map(([key, write]) =>
        // If the key's lease has expired, delete the key, as the expiry would have done.
        write === null || expiredLeases.has(write.lease) ? deleteOp(key) : putOp(key, write.value, write.lease),
      );
      try {
        await this.#end(transaction, kv, [...writes, ...releaseOps(transaction, record)], ctx);
        return;
      } catch (error) {
        if (!hasCode(error, "LEASE_NOT_FOUND")) throw error;
        for (const write of record.writes.values())
          if (write !== null && write.lease !== 0n) await this.#addIfExpired(write.lease, expiredLeases, ctx);
      }
    }
  }

  async abort(transaction: TransactionName, call: CallOptions): Promise<void> {
    using ctx = new OperationContext(this.store.clock, call);
    const kv = await this.#readRecord(transaction, ctx);
    if (kv !== null) await this.#end(transaction, kv, releaseOps(transaction, decodeBranch(kv)), ctx);
  }

  async status(transaction: TransactionName, call: CallOptions): Promise<BranchStatus> {
    using ctx = new OperationContext(this.store.clock, call);
    return (await this.#readRecord(transaction, ctx)) === null ? "unknown" : "prepared";
  }

  /** @internal See `Participant`. */
  async hasPrepared(transaction: TransactionName, call: CallOptions): Promise<boolean> {
    using ctx = new OperationContext(this.store.clock, call);
    const kv = await this.#readRecord(transaction, ctx);
    if (kv === null) return false;
    const { participant = this.name } = decodeBranch(kv);
    return participant === this.name;
  }

  async inDoubt(call: CallOptions): Promise<readonly TransactionName[]> {
    const { key, rangeEnd } = prefixRange(`${BRANCHES}${TRANSACTION_PREFIX}`);
    const { kvs } = await this.store.range(rangeRequest(key, { rangeEnd, keysOnly: true }), call);
    return kvs.map((kv) => kv.key.slice(BRANCHES.length));
  }

  async #readRecord(transaction: TransactionName, ctx: OperationContext): Promise<KeyValue | null> {
    const { kvs } = await ctx.race(this.store.range(rangeRequest(branchKey(transaction)), ctx.callOptions()));
    return kvs[0] ?? null;
  }

  /** Executes `success` only if the branch record still exists, which makes commit and abort idempotent. */
  async #end(
    transaction: TransactionName,
    { createRevision }: KeyValue,
    success: readonly RequestOp[],
    ctx: OperationContext,
  ): Promise<void> {
    const compare = [isCreatedAt(branchKey(transaction), createRevision)];
    await this.store.txn({ compare, success, failure: [] }, ctx.callOptions());
  }

  async #addIfExpired(lease: LeaseId, expiredLeases: Set<LeaseId>, ctx: OperationContext): Promise<void> {
    const { ttlSeconds } = await ctx.race(this.store.leaseState(lease, false, ctx.callOptions()));
    if (ttlSeconds < 0) expiredLeases.add(lease);
  }
}

/**
 * Creates a participant for the key-value store of another cluster. Register it with `transactions.use()`, then access
 * its keys with `tx.on(kv)`.
 *
 * @param name the same in every process for this cluster; "kv" is reserved for the coordinating cluster
 * @throws QuorateError `INVALID_ARGUMENT` if the name is invalid
 * @example
 * ```ts
 * q.transactions.use(storeParticipant("archive", archive.kv));
 * await q.transaction(async (tx) => {
 *   await tx.on(q.kv).delete("order/42");
 *   await tx.on(archive.kv).put("order/42", "done");
 * });
 * ```
 */
export function storeParticipant(name: string, kv: { readonly store: Store }): Participant<object> {
  if (!isParticipantName(name) || name === "kv") {
    throw invalidArgument(
      `invalid store name ${JSON.stringify(name)}: use 1 to 60 of the characters a–z, A–Z, 0–9, "-", "_", "." and "/", ` +
        'but not "kv"',
    );
  }
  is.objectWith("a Kv, such as other.kv", "store")(kv, "storeParticipant", "kv");
  return new StoreParticipant(name, kv.store);
}

/** Returns the operations that delete a branch's locks and its record. */
function releaseOps(transaction: TransactionName, { writes, reads, hasRanges }: BranchRecord): readonly RequestOp[] {
  return [
    ...[...writes.keys()].map((key) => deleteOp(writeLock(key))),
    ...reads.map((key) => deleteOp(readLock(key, transaction))),
    ...(hasRanges ? [deleteOp(rangeLock(transaction))] : []),
    deleteOp(branchKey(transaction)),
  ];
}
