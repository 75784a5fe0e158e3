/** Deletes the messages of a queue that no consumer holds. */

import type { Store } from "../../../client/connection/store.ts";
import { OperationContext } from "../../../client/context/operation-context.ts";
import { getPrefixOp, readKeys } from "../../../client/kv/multi-read.ts";
import { comparison, deleteOp, isAbsent, isCreatedAt, prefixEnd } from "../../../client/kv/requests.ts";
import { badValue, checkOptions, type Spec } from "../../../shared/arguments/check.ts";
import { isContext } from "../../../shared/arguments/context.ts";
import type { ByteString, Compare, KeyValue } from "../../../shared/wire/kv.ts";
import {
  BULK,
  type BulkOptions,
  type ConditionalWrite,
  changeKeys,
  commitAll,
  commitEach,
  oneOrMore,
} from "../../storage/bulk.ts";
import { type Layout, messageIdOf } from "../../storage/layout.ts";

/** Options of `Queue.purge`. */
export interface QueuePurgeOptions extends BulkOptions {
  /** Only messages in these states; default: both. `ready` includes the messages in message groups. */
  readonly state?: "ready" | "delayed" | readonly ("ready" | "delayed")[];
}

const PURGE: Spec<QueuePurgeOptions> = { ...BULK, state: oneOrMore("ready", "delayed") };

export async function purgeQueue(store: Store, layout: Layout, options?: QueuePurgeOptions): Promise<number> {
  const checked = checkOptions("queue.purge", options, PURGE);
  if (options && !isContext(options) && "state" in options && checked.state === undefined)
    throw badValue(options.state, "queue.purge", "state", "give a value, or leave the option out");
  const { state = ["ready", "delayed"], limit = Number.POSITIVE_INFINITY, ...call } = checked;
  using ctx = new OperationContext(store.clock, call);
  let deleted = 0;
  const purge = async (kind: string, change: (kvs: readonly KeyValue[]) => Promise<number>): Promise<void> => {
    deleted += await changeKeys(store, { prefix: `${layout.prefix}${kind}`, limit: limit - deleted }, change, ctx);
  };
  const states = [state].flat();
  // Delayed messages come first, so that one that becomes due during the call is still found.
  if (states.includes("delayed")) {
    await purge("d/", (kvs) =>
      commitAll(
        store,
        kvs.map((kv) => deletion(layout, kv)),
        ctx,
      ),
    );
  }
  if (states.includes("ready")) {
    const ifUnclaimed = (kv: KeyValue): ConditionalWrite =>
      deletion(layout, kv, isAbsent(layout.claim(locate(layout, kv).partition, messageIdOf(kv.key))));
    await purge("m/", (kvs) => commitAll(store, kvs.map(ifUnclaimed), ctx));
    await purge("k/", (kvs) => purgeGrouped(store, layout, kvs, ctx));
  }
  return deleted;
}

/** Returns the write that deletes a message or dead letter with its attempt count and chunks, unless it has moved. */
export function deletion(
  layout: Layout,
  { key, createRevision }: KeyValue,
  ...conditions: Compare[]
): ConditionalWrite {
  const messageId = messageIdOf(key);
  const chunks = layout.chunks(messageId);
  const success = [deleteOp(key), deleteOp(layout.attempts(messageId)), deleteOp(chunks, prefixEnd(chunks))];
  return { request: { compare: [isCreatedAt(key, createRevision), ...conditions], success, failure: [] } };
}

/** A grouped message is held only if its group is claimed and its count was written after the claim key. */
async function purgeGrouped(
  store: Store,
  layout: Layout,
  kvs: readonly KeyValue[],
  ctx: OperationContext,
): Promise<number> {
  const unattempted = kvs.map((kv) => ({
    kv,
    ...deletion(layout, kv, isAbsent(layout.attempts(messageIdOf(kv.key)))),
  }));
  const attempted: KeyValue[] = [];
  const cleanups = new Map<ByteString, ConditionalWrite>();
  let deleted = 0;
  for await (const [{ kv }, succeeded] of commitEach(store, unattempted, ctx)) {
    const { partition, groupKey } = locate(layout, kv);
    if (succeeded) deleted++;
    else attempted.push(kv);
    const group = layout.group(partition, groupKey);
    const deleteIfEmpty = (key: ByteString, ...conditions: Compare[]): void => {
      const compare = [isAbsent(group, prefixEnd(group)), ...conditions];
      cleanups.set(key, { request: { compare, success: [deleteOp(key)], failure: [] } });
    };
    deleteIfEmpty(layout.groupMarker(partition, groupKey));
    // New messages must not wait for the retry delay of a purged one. See `Claim.backoffOp`.
    const claimKey = layout.groupClaim(partition, groupKey);
    deleteIfEmpty(claimKey, comparison(claimKey, { version: 1 }, ">"));
  }
  deleted += await commitAll(store, await deletionsIfNotRunning(store, layout, attempted, ctx), ctx);
  await commitAll(store, [...cleanups.values()], ctx);
  return deleted;
}

async function deletionsIfNotRunning(
  store: Store,
  layout: Layout,
  kvs: readonly KeyValue[],
  ctx: OperationContext,
): Promise<readonly ConditionalWrite[]> {
  if (kvs.length === 0) return [];
  const partitions = [...new Set(kvs.map((kv) => locate(layout, kv).partition))];
  const reads = partitions.map((partition) => getPrefixOp(layout.groupClaim(partition, ""), { keysOnly: true }));
  const claims = await readKeys(store, reads, ctx);
  return kvs.map((kv) => {
    const { partition, groupKey } = locate(layout, kv);
    const claimKey = layout.groupClaim(partition, groupKey);
    const claim = claims.get(claimKey);
    if (claim === undefined) return deletion(layout, kv, isAbsent(claimKey));
    const countKey = layout.attempts(messageIdOf(kv.key));
    return deletion(layout, kv, comparison(countKey, { modRevision: claim.modRevision + 1 }, "<"));
  });
}

/** Parses `<kind>/<partition>/<group key or priority>/…`. */
function locate(layout: Layout, { key }: KeyValue): { readonly partition: number; readonly groupKey: ByteString } {
  const [, partition = "", groupKey = ""] = key.slice(layout.prefix.length).split("/");
  return { partition: Number.parseInt(partition, 16), groupKey };
}
