/** Deletes the messages of a queue that no consumer holds. */
import { checkOptions, type Spec } from "../../../shared/arguments/check.ts";
import type { ByteString, Compare, KeyValue } from "../../../shared/wire/kv.ts";
import type { Store } from "../../connection/store.ts";
import { OperationContext } from "../../context/operation-context.ts";
import { deleteOp, isAbsent, isCreatedAt, prefixEnd } from "../../kv/requests.ts";
import {
  BULK,
  type BulkOptions,
  type ConditionalWrite,
  changeKeys,
  commitAll,
  commitEach,
  oneOrMore,
} from "../bulk.ts";
import { type Layout, messageIdOf } from "./layout.ts";

/** Options of `Queue.purge`. */
export interface QueuePurgeOptions extends BulkOptions {
  /** Only messages in these states; default: both. `ready` includes the messages in message groups. */
  readonly state?: "ready" | "delayed" | readonly ("ready" | "delayed")[];
}

const PURGE: Spec<QueuePurgeOptions> = { ...BULK, state: oneOrMore("ready", "delayed") };

export async function purgeQueue(store: Store, layout: Layout, options?: QueuePurgeOptions): Promise<number> {
  const checked = checkOptions("queue.purge", options, PURGE);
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

/** A grouped message is held only if its group is claimed and an attempt at it has been counted. */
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
  const unclaimed: ConditionalWrite[] = [];
  const markers = new Map<ByteString, ConditionalWrite>();
  let deleted = 0;
  for await (const [{ kv }, succeeded] of commitEach(store, unattempted, ctx)) {
    const { partition, groupKey } = locate(layout, kv);
    if (succeeded) deleted++;
    else unclaimed.push(deletion(layout, kv, isAbsent(layout.groupClaim(partition, groupKey))));
    const group = layout.group(partition, groupKey);
    const success = [deleteOp(layout.groupMarker(partition, groupKey))];
    markers.set(group, { request: { compare: [isAbsent(group, prefixEnd(group))], success, failure: [] } });
  }
  deleted += await commitAll(store, unclaimed, ctx);
  await commitAll(store, [...markers.values()], ctx);
  return deleted;
}

/** Parses `<kind>/<partition>/<group key or priority>/…`. */
function locate(layout: Layout, { key }: KeyValue): { readonly partition: number; readonly groupKey: ByteString } {
  const [, partition = "", groupKey = ""] = key.slice(layout.prefix.length).split("/");
  return { partition: Number.parseInt(partition, 16), groupKey };
}
