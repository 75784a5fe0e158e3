/**
 * Saves a draft in one conditional write. It goes through the batcher, which settles a lost response: unless the session ends
 * in flight, the write either was applied once or never will be.
 */
import type { Caller } from "../../client/context/caller.ts";
import { hasCode, OperationContext } from "../../client/context/operation-context.ts";
import { noBranchAfter, noLockAfter } from "../../client/kv/prepared-locks.ts";
import { comparison, deleteOp, isAbsent, isCreatedAt, putOp } from "../../client/kv/requests.ts";
import type { WriteResult } from "../../client/session/txn-batcher.ts";
import type { ByteString, Compare, RequestOp, TxnRequest } from "../../shared/wire/kv.ts";
import { stagedOperations } from "../../transactions/store/staged-writes.ts";
import { CLAIM_KEEP_MS } from "../store/claim.ts";
import type { Snapshot } from "../store/snapshot.ts";
import { STEP_TIMEOUT_MS } from "../store/type-state.ts";
import type { EntityTypeContext } from "../type-context.ts";
import type { TaskClaim } from "./call.ts";
import type { Draft, Receipt } from "./draft.ts";

/** The comparisons for range locks, the write lock and the read locks. */
const LOCK_COMPARISONS = 3;

export interface Write {
  readonly stateKey: ByteString;
  readonly claimKey: ByteString;
  /** What the draft was computed from. */
  readonly snapshot: Snapshot;
  /** The call IDs of all calls, including those that have thrown, because their absence has decided those too. */
  readonly receiptKeys: readonly ByteString[];
  /** Those of its messages; see `task-claims.ts`. */
  readonly taskClaims: readonly TaskClaim[];
  readonly draft: Draft;
  /** The record to put, null to delete it, or undefined to leave it. */
  readonly value: ByteString | null | undefined;
  readonly failure: readonly RequestOp[];
}

/** @param onSend called just before the write is handed to the batcher */
export async function commit(
  type: EntityTypeContext,
  write: Write,
  caller: Caller,
  onSend: () => void,
): Promise<WriteResult> {
  const { state, store } = type;
  const { stateKey, claimKey, snapshot, draft, value, failure } = write;
  // After a compaction, the batcher infers the outcome from the first of these.
  const success: RequestOp[] = [];
  if (value !== undefined) success.push(value === null ? deleteOp(stateKey) : putOp(stateKey, value));
  if (draft.receipts.size > 0) success.push(...(await receiptOps(type, [...draft.receipts.values()])));
  if (snapshot.claim !== undefined) success.push(deleteOp(claimKey));
  const writes = draft.effects.map((each) => each.write);
  // As operations, the wake-up keys that entities share would force their writes into separate transactions.
  const wakeKeys = [...new Set(writes.flatMap((each) => each.wakeKeys))];
  let retireLeases: (() => void) | undefined;
  if (writes.length > 0) {
    using ctx = new OperationContext(store.clock, { timeoutMs: STEP_TIMEOUT_MS });
    const staged = await stagedOperations(store, writes, ctx);
    success.push(...staged.operations);
    retireLeases = staged.retireLeases;
  }
  const request: TxnRequest = { compare: conditionsOf(type, write), success, failure };
  const batcher = await state.batcher();
  caller.throwIfGivenUp();
  onSend();
  try {
    // With a context in place of the caller, the key's next calls could start before this write has been settled.
    return await batcher.add({ request, wakeKeys, caller, isDeferred: true });
  } catch (error) {
    if (!hasCode(error, "LEASE_NOT_FOUND")) throw error;
    retireLeases?.();
    state.retireLease(CLAIM_KEEP_MS);
    for (const { id } of draft.receipts.values()) if (id.keepMs !== null) state.retireLease(id.keepMs);
    throw error;
  }
}

function conditionsOf({ state, store }: EntityTypeContext, write: Write): Compare[] {
  const { stateKey, claimKey, receiptKeys } = write;
  const { record, claim, receipts, locksKnownAt } = write.snapshot;
  const compare = [
    comparison(stateKey, { modRevision: record?.modRevision ?? 0 }),
    comparison(claimKey, { modRevision: claim?.modRevision ?? 0 }),
  ];
  if (record === undefined) compare.push(isAbsent(state.keys.layout));
  for (const key of receiptKeys) if (!receipts.has(key)) compare.push(isAbsent(key));
  for (const { key, fence } of write.taskClaims) compare.push(isCreatedAt(key, fence));
  // PostgreSQL's fast write takes only the comparison for all branches.
  if (locksKnownAt === 0 && store.databaseServer !== undefined) compare.push(...noBranchAfter(0));
  else compare.push(...noLockAfter(locksKnownAt, [{ key: stateKey, rangeEnd: "" }], LOCK_COMPARISONS));
  return compare;
}

async function receiptOps({ state }: EntityTypeContext, receipts: readonly Receipt[]): Promise<RequestOp[]> {
  const ops: RequestOp[] = [];
  for (const [keepMs, group] of Map.groupBy(receipts, ({ id }) => id.keepMs)) {
    const lease = keepMs === null ? 0n : await state.lease(keepMs, group.length);
    for (const { id, value } of group) ops.push(putOp(id.key, value, lease));
  }
  return ops;
}
