/** Applies a transaction's tasks and messages to a store, and encodes them for its outbox. */

import type { Store } from "../../client/connection/store.ts";
import { hasCode, type OperationContext } from "../../client/context/operation-context.ts";
import { OrderedIds } from "../../client/kv/ordered-ids.ts";
import { comparison, deleteOp, getOp, isAbsent, prefixEnd, putOp, rangeAt } from "../../client/kv/requests.ts";
import type { StagedWrite } from "../../client/kv/staging.ts";
import { wakeOps } from "../../client/session/combine-writes.ts";
import { SharedState } from "../../client/session/shared-state.ts";
import { sharedLeases, type TtlLeases } from "../../client/session/ttl-leases.ts";
import { assert } from "../../errors.ts";
import type { ByteString, Compare, KeyValue, LeaseId, RequestOp, TxnRequest } from "../../shared/wire/kv.ts";
import { malformed } from "../errors.ts";
import { OUTBOXES } from "./layout.ts";

/** Operations per nested transaction. etcd's limit counts only the largest of those. */
const GROUP_SIZE = 16;
/** Extra lease time that covers the latency of the write. */
const LEASE_MARGIN_MS = 1_000;

const sequences = new SharedState<OrderedIds>();

/** The submissions of a transaction with several participants. */
export interface Outbox {
  /** The other participants, which must commit before the writes are applied. */
  readonly after: readonly string[];
  readonly writes: readonly StagedWrite[];
}

/**
 * Executes `base`, and applies `writes` atomically with its success branch. Leases and sequence numbers are chosen only
 * now, so that timeouts start, and message groups are ordered, at the commit. The responses to `base` come first.
 * @param send replaces `store.txn`
 */
export async function transactWith(
  store: Store,
  base: TxnRequest,
  writes: readonly StagedWrite[],
  ctx: OperationContext,
  send: (request: TxnRequest) => ReturnType<Store["txn"]> = (request) => store.txn(request, ctx.callOptions()),
): ReturnType<Store["txn"]> {
  const orderedIds = sequences.get(store, "", () => new OrderedIds(store));
  const sources = leaseSourcesOf(store, writes);
  const groups = [...new Set(writes.flatMap(({ append }) => append?.prefix ?? []))];
  for (let hasNewLeases = false; ;) {
    const leases = new Map(await Promise.all(grantsFrom(sources, writes.length, ctx)));
    const from = orderedIds.next();
    const readLast = groups.map((prefix) =>
      getOp(`${prefix}${from}`, { rangeEnd: prefixEnd(prefix), limit: 1, sortOrder: 2, keysOnly: true }),
    );
    const request = {
      compare: [...base.compare, ...groups.map((prefix) => isAbsent(`${prefix}${from}`, prefixEnd(prefix)))],
      success: [...base.success, ...operationsOf(writes, leases, orderedIds, wakeOps(writes))],
      failure: [...base.failure, ...readLast],
    };
    try {
      const result = await send(request);
      if (result.succeeded) return result;
      const later = groups.flatMap((prefix, at) =>
        rangeAt(result.responses, base.failure.length + at).kvs.map(({ key }) => key.slice(prefix.length)),
      );
      if (later.length === 0) return result;
      for (const sequence of later) orderedIds.seen(sequence);
    } catch (error) {
      // If new leases do not help, the missing lease is one that `base` uses.
      if (!hasCode(error, "LEASE_NOT_FOUND") || sources.size === 0 || hasNewLeases) throw error;
      for (const source of sources.values()) source.retire();
      hasNewLeases = true;
    }
  }
}

/**
 * Returns the operations of tasks, for a caller that sends them itself, and puts their wake-up keys.
 * After `LEASE_NOT_FOUND`, it calls `retireLeases` and asks again.
 */
export async function stagedOperations(
  store: Store,
  writes: readonly StagedWrite[],
  ctx: OperationContext,
): Promise<{ readonly operations: readonly RequestOp[]; readonly retireLeases: () => void }> {
  assert(
    writes.every(({ append }) => append === null),
    "a message of a group needs transactWith",
  );
  const sources = leaseSourcesOf(store, writes);
  const leases = new Map(await Promise.all(grantsFrom(sources, writes.length, ctx)));
  const orderedIds = sequences.get(store, "", () => new OrderedIds(store));
  return {
    operations: operationsOf(writes, leases, orderedIds, []),
    retireLeases: () => {
      for (const source of sources.values()) source.retire();
    },
  };
}

function leaseSourcesOf(store: Store, writes: readonly StagedWrite[]): Map<number, TtlLeases> {
  const sources = new Map<number, TtlLeases>();
  for (const { keepMs } of writes.flatMap(({ puts }) => puts)) {
    if (keepMs !== undefined) sources.set(keepMs, sharedLeases(store, OUTBOXES, keepMs, LEASE_MARGIN_MS));
  }
  return sources;
}

function grantsFrom(
  sources: ReadonlyMap<number, TtlLeases>,
  count: number,
  ctx: OperationContext,
): Promise<readonly [keepMs: number, LeaseId]>[] {
  return [...sources].map(async ([keepMs, source]) => [keepMs, await source.lease(ctx, count)] as const);
}

function operationsOf(
  writes: readonly StagedWrite[],
  leases: ReadonlyMap<number | undefined, LeaseId>,
  orderedIds: OrderedIds,
  unconditional: RequestOp[],
): readonly RequestOp[] {
  const nested: RequestOp[] = [];
  for (const { uniqueKey, puts, append } of writes) {
    const ops = puts.map(({ key, value, keepMs }) => putOp(key, value, leases.get(keepMs)));
    if (append !== null) ops.push(putOp(`${append.prefix}${orderedIds.next()}${append.suffix}`, append.value));
    // A submission outside any transaction ignores locks, so it may have used the ID since the branch was prepared.
    if (uniqueKey !== null) nested.push(nest([isAbsent(uniqueKey)], ops));
    else unconditional.push(...ops);
  }
  while (unconditional.length > 0) nested.push(nest([], unconditional.splice(0, GROUP_SIZE)));
  return nested;
}

/**
 * Returns operations that never run, but that the store refuses unless the user may write `keys`. The store checks
 * permissions for every branch of a request. They are nested like the writes of `transactWith`, so both get the same check.
 */
export function permissionChecks(keys: readonly ByteString[]): readonly RequestOp[] {
  const never = comparison(OUTBOXES, { createRevision: 0 }, "<");
  const ops = keys.map((key) => deleteOp(key));
  const nested: RequestOp[] = [];
  while (ops.length > 0) nested.push(nest([never], ops.splice(0, GROUP_SIZE)));
  return nested;
}

function nest(compare: readonly Compare[], success: readonly RequestOp[]): RequestOp {
  return { type: "txn", request: { compare, success, failure: [] } };
}

/**
 * Encodes a line of JSON in which each value is replaced by its length, followed by the values. The outbox is embedded in
 * the branch record's JSON, so this escapes the values once instead of twice.
 */
export function encodeOutbox(outbox: Outbox): ByteString {
  const values: ByteString[] = [];
  const header = JSON.stringify(outbox, (field, value: ByteString) => {
    if (field !== "value") return value;
    values.push(value);
    return value.length;
  });
  return `${header}\n${values.join("")}`;
}

/** @throws QuorateError `MALFORMED` */
export function decodeOutbox({ key, value }: Pick<KeyValue, "key" | "value">): Outbox {
  let offset = value.indexOf("\n") + 1;
  let outbox: Partial<Outbox> | null;
  try {
    outbox = JSON.parse(value.slice(0, offset), (field, length: number) => {
      if (field !== "value") return length;
      offset += length;
      return value.slice(offset - length, offset);
    }) as Partial<Outbox> | null;
  } catch (error) {
    throw malformed(key, error);
  }
  if (offset !== value.length || !Array.isArray(outbox?.after) || !Array.isArray(outbox.writes)) throw malformed(key);
  return outbox as Outbox;
}
