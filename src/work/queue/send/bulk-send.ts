/**
 * Writes many messages without a call, a context and a timer for each. Every message is still a write of its own, with
 * its own comparisons and outcome. The messages have no group, deduplication ID or chunks, so no write needs a retry.
 */

import type { Store } from "../../../client/connection/store.ts";
import { putOp } from "../../../client/kv/requests.ts";
import type { BatchedWrite } from "../../../client/session/txn-batcher.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import { isChunked } from "../../storage/chunks.ts";
import type { Layout } from "../../storage/layout.ts";
import { entryOf } from "../store/entry.ts";
import type { ExtraOps, MessageLocation, NewMessage } from "../store/new-message.ts";

/** Larger messages gain little, and as one call they could be slow enough for the warning about a stalled call. */
const MAX_BULK_BYTES = 4 << 20;
/** A transaction has a higher fixed cost on a database than on a cluster, so a batch takes twice as many messages. */
const DATABASE_WEIGHT = 0.5;

export interface BulkMessage {
  readonly payload: ByteString;
  readonly options: {
    readonly priority?: number;
    readonly delayMs?: number;
    readonly affinity?: string;
    readonly headers?: Readonly<Record<string, string>>;
    readonly isHidden?: boolean;
    readonly isPlaintext?: boolean;
  };
  /** If its comparisons hold, the keys that it puts must be absent. */
  readonly extraOps: (location: MessageLocation) => ExtraOps;
}

export function areSmall(messages: readonly BulkMessage[]): boolean {
  let bytes = 0;
  return messages.every(({ payload }) => !isChunked(payload) && (bytes += payload.length) <= MAX_BULK_BYTES);
}

export function bulkWriteOf(
  store: Store,
  layout: Layout,
  { location, envelope, value }: NewMessage,
  extra: ExtraOps,
  guard: BatchedWrite["guard"],
): BatchedWrite {
  const { messageId, dueMs = 0 } = location;
  const { key, wakeKeys, wakeHint } =
    extra.deferred === undefined
      ? entryOf(layout, envelope, null, messageId, messageId, dueMs)
      : { ...extra.deferred, wakeHint: null };
  const success = [putOp(key, value), ...extra.success];
  const request = { compare: extra.compare ?? [], success, failure: [], putsNewKeys: true };
  return { request, guard, wakeKeys, wakeHint, weight: store.databaseServer === undefined ? 1 : DATABASE_WEIGHT };
}
