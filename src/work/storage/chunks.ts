/**
 * Stores a payload that is too large to be written with its message as chunks, each under its own key.
 *
 *     put on the sender's lease ──▶ the message's transaction detaches them ──▶ kept as long as the message
 *
 * If the sender crashes in between, the chunks expire with its lease. A sender that abandons the send deletes them
 * explicitly, because its lease may last for months.
 */

import type { OperationContext } from "../../client/context/operation-context.ts";
import { malformed } from "../../client/kv/errors.ts";
import { pagesFrom } from "../../client/kv/range-pages.ts";
import { isCreatedAt, prefixEnd, rangeRequest } from "../../client/kv/requests.ts";
import type { Settled } from "../../client/session/exactly-once-writer.ts";
import { patiently } from "../../client/session/preliminary-request.ts";
import type { Session } from "../../client/session/session.ts";
import { MAX_OPS_PER_WRITE } from "../../client/session/txn-batcher.ts";
import { invalidArgument } from "../../shared/arguments/check.ts";
import type { ByteString, Compare, KeyValue, RangeRequest, RequestOp } from "../../shared/wire/kv.ts";

/** Payloads up to this many bytes are stored inline with the message. */
export const MAX_INLINE_BYTES: number = 64 * 1_024;
export const CHUNK_BYTES: number = 256 * 1_024;
const MAX_CHUNKS = MAX_OPS_PER_WRITE - 8;
/** The limit of a message, of a task's input, result and checkpoint, and of a step's result. */
export const MAX_PAYLOAD_BYTES: number = MAX_CHUNKS * CHUNK_BYTES;
/** Keeps each range response within the size limit of every store. Stored data depends on it (`../tasks/format/steps/staged-input.ts`). */
export const CHUNKS_PER_READ = 8;

export type ReadRange = (request: RangeRequest) => Promise<readonly KeyValue[]>;

export interface Chunks {
  /** Number of chunks, or 0 if the payload is stored inline with the message. */
  readonly count: number;
  /** Comparisons that hold while all chunks still exist with their original create revisions. */
  readonly compare: readonly Compare[];
  /** Operations that detach the chunks from the sender's lease. */
  readonly detach: readonly RequestOp[];
  /**
   * Deletes the chunks. Call it only if the message was definitely not written. Retries until the session ends, and
   * never rejects.
   */
  readonly discard: () => Promise<void>;
}

/** Whether a payload is stored in chunks, which takes additional round trips. */
export function isChunked(payload: ByteString): boolean {
  return payload.length > MAX_INLINE_BYTES;
}

/** Returns the chunks of a large payload, or none if it fits inline. */
export function splitPayload(payload: ByteString): readonly ByteString[] {
  const length = isChunked(payload) ? Math.ceil(payload.length / CHUNK_BYTES) : 0;
  return Array.from({ length }, (_, index) => payload.slice(index * CHUNK_BYTES, (index + 1) * CHUNK_BYTES));
}

/**
 * Writes the chunks of a large payload on the session's lease. Writes nothing if the payload fits inline.
 * @param keyOf returns the key of the chunk with the given index
 * @param verify may refuse a payload of a valid size before its first chunk is written
 * @throws QuorateError `INVALID_ARGUMENT` if the payload is too large, the error that ended `ctx`, or the store's error
 * for a rejected chunk
 */
export async function putChunks(
  session: Session,
  keyOf: (index: number) => ByteString,
  payload: ByteString,
  ctx: OperationContext,
  verify?: () => Promise<void>,
): Promise<Chunks> {
  if (!isChunked(payload)) return { count: 0, compare: [], detach: [], discard: async () => undefined };
  const values = splitPayload(payload);
  const count = values.length;
  if (count > MAX_CHUNKS) {
    throw invalidArgument(
      `message is ${payload.length} bytes, limit is ${MAX_PAYLOAD_BYTES}; store the payload externally and send a reference`,
    );
  }
  if (verify !== undefined) await patiently(session.store, ctx, verify);
  const compare: Compare[] = [];
  const detach: RequestOp[] = [];
  const puts: { readonly key: ByteString; readonly settled: Promise<Settled> }[] = [];
  const discard = async (): Promise<void> => {
    const discards = puts.map(async ({ key, settled }) => session.writes.discard(key, (await settled).revision));
    // Errors can be ignored: a rejected put wrote nothing, and the chunks of an ended session expire with its lease.
    await Promise.allSettled(discards);
  };
  for (const [index, value] of values.entries()) {
    const key = keyOf(index);
    const chunk = { key, value };
    const emptyTxn = { compare: [], success: [], failure: [] };
    const settled = session.writes.transact(emptyTxn, chunk, ctx);
    puts.push({ key, settled });
    try {
      compare.push(isCreatedAt(key, (await ctx.race(settled)).revision));
    } catch (error) {
      void discard();
      throw error;
    }
    const putWithoutLease = { key, value: "", lease: 0n, prevKv: false, ignoreValue: true, ignoreLease: false };
    detach.push({ type: "put", request: putWithoutLease });
  }
  return { count, compare, detach, discard };
}

/**
 * Reads and joins the `count` chunks under `prefix`.
 * @throws QuorateError `MALFORMED` if any are missing
 */
export async function readChunks(read: ReadRange, prefix: ByteString, count: number): Promise<ByteString> {
  const request = rangeRequest(prefix, { rangeEnd: prefixEnd(prefix), limit: CHUNKS_PER_READ });
  const chunks: ByteString[] = [];
  if (count === 0) return "";
  for await (const { kvs } of pagesFrom(request, async (page) => ({ kvs: await read(page), more: true })))
    if (chunks.push(...kvs.map(({ value }) => value)) >= count) return chunks.join("");
  throw malformed(`a message at ${prefix}, with ${chunks.length} of ${count} chunks,`);
}
