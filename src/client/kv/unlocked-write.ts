/**
 * Keeps a local transaction from writing a key that a prepared branch of a distributed transaction has locked. That
 * branch has validated its reads, and its commit would erase the write.
 *
 *     txn: have its keys no locks? ──yes──▶ the transaction
 *             │ no
 *             └─▶ read the locks on its keys ──▶ txn: is there no newer lock? ──yes──▶ the transaction, without its locked
 *                     ▲                                 │ no                           `success` or `failure` list
 *                     └─────────────────────────────────┘
 *
 * A role that may read only the branches' records compares and reads those instead of the locks.
 */

import { GrpcStatus, QuorateError } from "../../errors.ts";
import { textOf } from "../../shared/wire/byte-string.ts";
import type { Compare, TxnRequest, TxnResult } from "../../shared/wire/kv.ts";
import { DEFAULT_MAX_TXN_OPS } from "../../shared/wire/validate-request.ts";
import { Backoff } from "../connection/backoff.ts";
import type { CallOptions, Store } from "../connection/store.ts";
import { hasCode, OperationContext } from "../context/operation-context.ts";
import { badResponse } from "./errors.ts";
import { BRANCHES } from "./lock-keys.ts";
import {
  type Blocked,
  blockOf,
  noBranchAfter,
  noLockAfter,
  type PreparedLock,
  readLocks,
  readLocksOfBranches,
  writtenBy,
} from "./prepared-locks.ts";
import { getOp, rangeAt, rangeRequest } from "./requests.ts";
import { WaitingWrite } from "./waiting-write.ts";

export interface Executed {
  readonly result: TxnResult;
  readonly revision: number;
}

export interface Sender {
  readonly store: Store;
  /** How many of the request's operations `send` uses itself. */
  readonly reservedOps: number;
  send(request: TxnRequest, call: CallOptions): Promise<Executed>;
}

export const DEFAULT_ATTEMPTS = 50;
/** How long a client does not ask again for keys that it may not read. */
const DENIAL_MS = 60_000;
const LAST_REVISION = Number.MAX_SAFE_INTEGER - 1;

/** What a client may read of the prepared branches. */
type Access = "locks" | "branches" | "nothing";

const limitedAccess = new WeakMap<Store, { readonly access: Access; readonly until: number }>();

export function senderTo(store: Store): Sender {
  return {
    store,
    reservedOps: 0,
    async send(request, call) {
      const result = await store.txn(request, call);
      return { result, revision: result.header.revision };
    },
  };
}

export function retryBackoff({ random }: Store): Backoff {
  return new Backoff(random, 2, 200);
}

/** Executes a request that writes, or returns the locks on keys that it would have written. */
export async function writeUnlessLocked(
  sender: Sender,
  request: TxnRequest,
  ctx: OperationContext,
): Promise<Executed | Blocked> {
  const { store } = sender;
  const limit = limitedAccess.get(store);
  const known = limit !== undefined && store.clock.now() < limit.until ? limit.access : "locks";
  let hasFoundLock = false;
  const onLock = (): void => void (hasFoundLock = true);
  for (let access = known; ; access = access === "locks" ? "branches" : "nothing") {
    // The writes are not raced against the context. They receive its signal instead, so that the store can report one
    // that was already sent as `OUTCOME_UNKNOWN`.
    try {
      const outcome = await (access === "nothing"
        ? sender.send(request, ctx.callOptions())
        : writeChecked(sender, request, access, ctx, onLock));
      // Only now is it certain that the denial was not for one of the request's own keys.
      if (access !== known) limitedAccess.set(store, { access, until: store.clock.now() + DENIAL_MS });
      return outcome;
    } catch (error) {
      // `ABORTED` means that the write was never sent, so report the reason why the context ended.
      if (hasCode(error, "ABORTED")) ctx.throwIfDone();
      if (!hasCode(error, "PERMISSION_DENIED") || access === "nothing") throw error;
      if (access === "branches" && hasFoundLock) throw locksDenied(error);
    }
  }
}

/** @param onLock called if the first request finds a lock or a branch */
async function writeChecked(
  sender: Sender,
  request: TxnRequest,
  access: "locks" | "branches",
  ctx: OperationContext,
  onLock: () => void,
): Promise<Executed | Blocked> {
  const { store } = sender;
  const { compare, success, failure } = request;
  const keys = writtenBy([...success, ...failure]);
  const spareOps = DEFAULT_MAX_TXN_OPS - sender.reservedOps - Math.max(compare.length, success.length, failure.length);
  // A request without a spare operation is nested too, so that its limit does not depend on which of its lists is longest.
  const sendIf = spareOps > 0 && writtenBy(failure).length === 0 ? sendFlat : sendNested;
  const noLock = (revision: number): readonly Compare[] =>
    access === "locks" ? noLockAfter(revision, keys, spareOps) : noBranchAfter(revision);
  // PostgreSQL does not scan finished branches, and its fast write takes this one comparison.
  const first = store.databaseServer === undefined ? noLock(0) : noBranchAfter(0);
  const unhindered = await sendIf(sender, first, request, ctx);
  if (unhindered !== null) return unhindered;
  onLock();

  for (let attempt = 1; attempt <= DEFAULT_ATTEMPTS; attempt++) {
    const call = ctx.callOptions();
    const locks = await ctx.race(access === "locks" ? readLocks(store, keys, call) : readLocksOfBranches(store, call));
    const [onSuccess, onFailure] = [blockOf(writtenBy(success), locks), blockOf(writtenBy(failure), locks)];
    const permitted = { compare, success: onSuccess ? [] : success, failure: onFailure ? [] : failure };
    // New locks must not fail a request that writes nothing, or a stream of readers would hide that it is blocked.
    // It keeps its comparisons, because etcd may evaluate a request without operations on stale data.
    const writes = writtenBy([...permitted.success, ...permitted.failure]).length > 0;
    const revision = writes ? locks.revision : LAST_REVISION;
    // Either condition is enough. Locks on leases fail only the first, and branches on other keys only the second.
    const executed = await sendIf(sender, (attempt % 2 === 1 ? noLock : noBranchAfter)(revision), permitted, ctx);
    if (executed !== null) return (executed.result.succeeded ? onSuccess : onFailure) ?? executed;
  }
  throw conflict(
    `distributed transactions took new locks during each of ${DEFAULT_ATTEMPTS} attempts to write: retry later, or use fewer keys`,
  );
}

/** Executes the request if `noLock` holds, and otherwise returns null. */
async function sendNested(
  sender: Sender,
  noLock: readonly Compare[],
  request: TxnRequest,
  ctx: OperationContext,
): Promise<Executed | null> {
  const outer = { compare: noLock, success: [{ type: "txn" as const, request }], failure: [] };
  const { result, revision } = await sender.send(outer, ctx.callOptions());
  if (!result.succeeded) return null;
  const [inner] = result.responses;
  if (inner?.type !== "txn") throw badResponse("transaction", inner?.type);
  return { result: inner.result, revision };
}

/**
 * Like `sendNested`, for a request whose `failure` list only reads. It is preferred, because older releases of etcd
 * apply neither the quota nor a role's permissions to nested operations.
 */
async function sendFlat(
  sender: Sender,
  noLock: readonly Compare[],
  { compare, success, failure }: TxnRequest,
  ctx: OperationContext,
): Promise<Executed | null> {
  const newLocks = noLock.map(({ key, rangeEnd, modRevision }) =>
    getOp(key, { rangeEnd, minModRevision: modRevision, keysOnly: true, limit: 1 }),
  );
  const flat = { compare: [...compare, ...noLock], success, failure: [...failure, ...newLocks] };
  const { result, revision } = await sender.send(flat, ctx.callOptions());
  if (result.succeeded) return { result, revision };
  if (newLocks.some((_, at) => rangeAt(result.responses, failure.length + at).kvs.length > 0)) return null;
  return { result: { succeeded: false, responses: result.responses.slice(0, failure.length) }, revision };
}

/** Executes a request of `kv.if()`. If it has conditions, it waits for the locks on the keys that it writes. */
export async function writeConditionally(sender: Sender, request: TxnRequest, call: CallOptions): Promise<Executed> {
  if (request.compare.length === 0 || writtenBy([...request.success, ...request.failure]).length === 0)
    return await sender.send(request, call);
  const { store } = sender;
  using ctx = new OperationContext(store.clock, call);
  const backoff = retryBackoff(store);
  const waiting = new WaitingWrite(store, ctx);
  let lock: PreparedLock | null = null;
  try {
    for (let attempt = 1; ; attempt++) {
      if (lock === null || (await hasEnded(store, lock, waiting, ctx))) {
        const outcome = await writeUnlessLocked(sender, request, ctx);
        if ("result" in outcome) return outcome;
        [lock] = outcome.locks;
        if (attempt < DEFAULT_ATTEMPTS) await waiting.lock(outcome);
      }
      if (attempt === DEFAULT_ATTEMPTS) throw locked(lock, waiting);
      await whileLocked(lock, waiting, () => ctx.sleep(backoff.next()));
    }
  } finally {
    await waiting.release();
  }
}

/** Whether the branch that held the lock has committed or aborted. */
export async function hasEnded(
  store: Store,
  lock: PreparedLock,
  waiting: WaitingWrite,
  ctx: OperationContext,
): Promise<boolean> {
  const request = rangeRequest(BRANCHES + lock.transaction, { countOnly: true });
  return (await whileLocked(lock, waiting, () => ctx.race(store.range(request, ctx.callOptions())))).count === 0;
}

/** Runs `wait`, and reports its timeout as a conflict with the lock, if there is one. */
export async function whileLocked<T>(
  lock: PreparedLock | null,
  waiting: WaitingWrite,
  wait: () => Promise<T>,
): Promise<T> {
  try {
    return await wait();
  } catch (error) {
    throw lock !== null && hasCode(error, "TIMEOUT") ? locked(lock, waiting) : error;
  }
}

export function locked(
  { transaction, keys }: PreparedLock,
  { isDenied }: Pick<WaitingWrite, "isDenied">,
): QuorateError {
  const what = `${keys.rangeEnd === "" ? "the key" : "the range from"} ${JSON.stringify(textOf(keys.key))}`;
  return conflict(
    `${what} is locked by the prepared branch of the distributed transaction ${transaction}, so nothing was written: ` +
      "retry later, and run `quorate txn list` if it stays in doubt" +
      (isDenied
        ? "; to go before new readers, the role needs read permission on txn/ and write permission on txn/write/<key>"
        : ""),
  );
}

function locksDenied(cause: unknown): QuorateError {
  return new QuorateError(
    "PERMISSION_DENIED",
    GrpcStatus.permissionDenied,
    "a distributed transaction may have locked the keys, and the check for that was denied, so nothing was written: " +
      "grant the role read permission on txn/",
    { cause },
  );
}

function conflict(message: string): QuorateError {
  return new QuorateError("CONFLICT", GrpcStatus.aborted, message, { retryable: true });
}
