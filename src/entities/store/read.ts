/** Reads records outside a call. */
import { Backoff } from "../../client/connection/backoff.ts";
import { hasCode, isRetryable, type OperationContext } from "../../client/context/operation-context.ts";
import { writeLock } from "../../client/kv/lock-keys.ts";
import { getOp } from "../../client/kv/requests.ts";
import { DEFAULT_ATTEMPTS, locked, retryBackoff } from "../../client/kv/unlocked-write.ts";
import type { KeyValue, RequestOp } from "../../shared/wire/kv.ts";
import { withSubject } from "../core/errors.ts";
import type { Found } from "./shared-reads.ts";
import { lockOn, refuseIfSpread } from "./snapshot.ts";
import type { EntityTypeState } from "./type-state.ts";

/** What reading and erasing need. An operator has no more. */
export type StoredType = Pick<EntityTypeState, "name" | "store" | "keys" | "reads">;

/** Whether a request has had no effect, and can succeed later. */
export function isTransient({ store }: StoredType, error: unknown): boolean {
  return store.state.is !== "closed" && (isRetryable(error) || hasCode(error, "TIMEOUT", "LEASE_NOT_FOUND"));
}

/** Whether the checks of a method's tasks have failed only because the store did not respond. */
export function isOutage(state: EntityTypeState, error: unknown): boolean {
  return isTransient(state, error) && !hasCode(error, "QUEUE_FULL");
}

/** Names the entity in an error of the store. */
export function storeError({ name }: StoredType, subject: string, error: unknown): unknown {
  const grants = `; the role must read and write entity/${name}//, session/ and the task types that it uses, and read txn/`;
  return withSubject(subject, error, hasCode(error, "PERMISSION_DENIED") ? grants : "");
}

/** A shared read, which is repeated through an outage. */
export async function readPatiently(
  state: StoredType,
  ops: readonly RequestOp[],
  ctx: OperationContext,
): Promise<Found> {
  for (let backoff: Backoff | undefined; ; await ctx.sleep((backoff ??= new Backoff(state.store.random)).next())) {
    try {
      return await ctx.race(state.reads.read(ops));
    } catch (error) {
      ctx.throwIfDone();
      if (!isTransient(state, error)) throw storeError(state, ctx.what, error);
    }
  }
}

/**
 * Reads a record, after any prepared transaction that writes it has ended.
 * @throws QuorateError `CONFLICT` if the transaction stays in doubt
 */
export async function readRecord(state: StoredType, key: string, ctx: OperationContext): Promise<KeyValue | undefined> {
  const stateKey = state.keys.state(key);
  let backoff: Backoff | undefined;
  for (let attempt = 1; ; attempt++) {
    const found = await readPatiently(state, [getOp(stateKey), getOp(writeLock(stateKey))], ctx);
    const [record, lock] = [found.kvs[0]?.[0], lockOn(stateKey, found.kvs[1] ?? [])];
    if (lock === undefined) {
      if (record === undefined) refuseIfSpread(found, ctx.what);
      return record;
    }
    if (attempt === DEFAULT_ATTEMPTS) throw withSubject(ctx.what, locked(lock, { isDenied: false }));
    await ctx.sleep((backoff ??= retryBackoff(state.store)).next());
  }
}
