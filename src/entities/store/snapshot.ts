/** What the store has of one entity at one revision: its record, its claim, some call IDs, and the locks of transactions. */
import { RANGES, readLock, writeLock } from "../../client/kv/lock-keys.ts";
import { getPrefixOp } from "../../client/kv/multi-read.ts";
import { blockOf, type PreparedLock, preparedAmong } from "../../client/kv/prepared-locks.ts";
import { getOp } from "../../client/kv/requests.ts";
import type { ByteString, KeyValue, RequestOp } from "../../shared/wire/kv.ts";
import { mismatch } from "../core/errors.ts";
import type { TypeMarks } from "./shared-reads.ts";

export type Stored = Pick<KeyValue, "value" | "modRevision">;

export interface Snapshot {
  readonly record: Stored | undefined;
  readonly claim: Stored | undefined;
  /** The values of those call IDs that are stored. */
  readonly receipts: ReadonlyMap<ByteString, ByteString>;
  /** The lock of a prepared transaction, preferably a write lock. */
  readonly lock: PreparedLock | undefined;
  /** The revision up to which all locks are known, or 0. */
  readonly locksKnownAt: number;
}

const NO_RECEIPTS: ReadonlyMap<ByteString, ByteString> = new Map();

/** Assumes that nothing but the record exists. The write's conditions check that. */
export function assumedSnapshot(record: Stored): Snapshot {
  return { record, claim: undefined, receipts: NO_RECEIPTS, lock: undefined, locksKnownAt: 0 };
}

/** @param hasAllLocks whether to read the locks of readers too, which only stop a write */
export function snapshotReads(
  stateKey: ByteString,
  claimKey: ByteString,
  receiptKeys: readonly ByteString[],
  hasAllLocks: boolean,
): RequestOp[] {
  const reads = [stateKey, claimKey, ...receiptKeys, writeLock(stateKey)].map((key) => getOp(key));
  if (hasAllLocks) reads.push(getPrefixOp(readLock(stateKey, "")), getPrefixOp(RANGES));
  return reads;
}

/** Takes the results of `snapshotReads`. */
export function snapshotOf(
  stateKey: ByteString,
  receiptCount: number,
  kvs: readonly (readonly KeyValue[])[],
  revision: number,
): Snapshot {
  const receipts = kvs.slice(2, 2 + receiptCount).flat();
  const locks = kvs.slice(2 + receiptCount);
  return {
    record: kvs[0]?.[0],
    claim: kvs[1]?.[0],
    receipts: receipts.length === 0 ? NO_RECEIPTS : new Map(receipts.map(({ key, value }) => [key, value])),
    lock: lockOn(stateKey, locks.flat()),
    locksKnownAt: locks.length > 1 ? revision : 0,
  };
}

/** Returns the first of `locks` that a prepared transaction holds on the key. */
export function lockOn(key: ByteString, locks: readonly KeyValue[]): PreparedLock | undefined {
  if (locks.length === 0) return undefined;
  const prepared = preparedAmong(locks);
  return blockOf([{ key, rangeEnd: "" }], { prepared, writeLocked: new Set(), revision: 0 })?.locks[0];
}

/**
 * Call it before you take a missing record for an entity that does not exist.
 * @throws QuorateError `MISMATCH`
 */
export function refuseIfSpread({ isSpread }: Pick<TypeMarks, "isSpread">, subject: string): void {
  if (!isSpread) return;
  throw mismatch(subject, "a later release has spread the type over several stores: upgrade quorate in this process");
}
