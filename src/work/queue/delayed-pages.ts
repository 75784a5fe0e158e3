/** Reads a queue's delayed messages before they are due, so that a migration need not wait for them. */

import type { CallOptions, Store } from "../../client/connection/store.ts";
import { asTransfer } from "../../client/context/admission.ts";
import { hasCode } from "../../client/context/operation-context.ts";
import { deleteOp, isCreatedAt, prefixEnd, rangeRequest } from "../../client/kv/requests.ts";
import { bytesOf } from "../../shared/wire/byte-string.ts";
import type { KeyValue, RangeRequest } from "../../shared/wire/kv.ts";
import { readChunks } from "../storage/chunks.ts";
import { type Layout, messageIdOf } from "../storage/layout.ts";
import type { DelayedMessage } from "./forwarding-source.ts";
import { cleanupOps } from "./store/entry.ts";
import { decodeStored } from "./store/envelope.ts";

/**
 * Messages that are due within this many ms are left to the relay's consumer, because racing with it would duplicate
 * them.
 */
const DUE_SOON_MS = 5_000;
/** Keeps a page of unchunked messages within the response size limit. */
const MAX_PAGE = 48;

export async function* delayedPages(
  store: Store,
  layout: Layout,
  pageSize: number,
  options: CallOptions,
): AsyncGenerator<readonly DelayedMessage[], void, undefined> {
  const read = async (request: RangeRequest): Promise<readonly KeyValue[]> =>
    (await store.range(request, asTransfer(options))).kvs;
  const page = { rangeEnd: prefixEnd(layout.allDelayed), limit: Math.min(pageSize, MAX_PAGE) };
  for (let after = ""; ;) {
    const earliest = layout.delayed(store.clock.wallClock() + DUE_SOON_MS, "");
    const kvs = await read(rangeRequest(after > earliest ? after : earliest, page));
    const last = kvs.at(-1);
    if (last === undefined) return;
    const messages = await Promise.all(kvs.map((kv) => load(kv).catch(skipMalformed)));
    yield messages.filter((message) => message !== null);
    after = `${last.key}\0`;
  }

  async function load({ key, value, createRevision }: KeyValue): Promise<DelayedMessage> {
    const messageId = messageIdOf(key);
    const { envelope, payload } = decodeStored(key, value);
    const { c: chunks = 0 } = envelope;
    return {
      value: bytesOf(chunks === 0 ? payload : await readChunks(read, layout.chunks(messageId), chunks)),
      headers: envelope.h ?? {},
      key: envelope.k ?? null,
      id: envelope.i ?? null,
      priority: envelope.p,
      dueAt: layout.dueOf(key),
      async remove() {
        const success = [deleteOp(key), ...cleanupOps(layout, envelope, messageId)];
        await store.txn({ compare: [isCreatedAt(key, createRevision)], success, failure: [] });
      },
    };
  }
}

/**
 * Ignores a `MALFORMED` error: either another relay has just removed the message, or a consumer will dead-letter it
 * when it is due.
 */
function skipMalformed(error: unknown): null {
  if (hasCode(error, "MALFORMED")) return null;
  throw error;
}
