/**
 * Payloads that are too large to be written with their message: in chunks of their own, each a key.
 *
 *     put, on the sender's lease ──▶ the message's transaction takes them off it ──▶ there as long as the message
 *
 * A sender that dies in between leaves nothing behind, and one that lives on takes back what it gave up: its lease may last
 * for months.
 */

import { invalidArgument } from "../../shared/arguments/check.ts";
import type { ByteString, Compare, KeyValue, RangeRequest, RequestOp } from "../../shared/wire/kv.ts";
import type { OperationContext } from "../context/operation-context.ts";
import { malformed } from "../kv/errors.ts";
import { isCreatedAt, prefixEnd, rangeRequest } from "../kv/requests.ts";
import type { Settled } from "../session/exactly-once-writer.ts";
import type { Session } from "../session/session.ts";
import { MAX_OPS_PER_WRITE } from "../session/txn-batcher.ts";

/** Payloads up to this are stored with the message; bytes. */
const MAX_INLINE_BYTES = 64 * 1_024;
const CHUNK_BYTES = 256 * 1_024;
const MAX_CHUNKS = MAX_OPS_PER_WRITE - 8;
/** So that an answer is no larger than any store takes. */
const CHUNKS_PER_READ = 8;

export interface Chunks {
  /** 0: the payload goes with the message. */
  readonly count: number;
  /** They are as they were put. */
  readonly compare: readonly Compare[];
  /** Takes them off the lease. */
  readonly detach: readonly RequestOp[];
  /** Deletes them: the message was certainly not written. Never rejects, and goes on as long as the session lives. */
  discard(): Promise<void>;
}

/** Whether a payload is stored in chunks, which takes additional round trips. */
export function isChunked(payload: ByteString): boolean {
  return payload.length > MAX_INLINE_BYTES;
}

/**
 * @param keyOf the key of each
 * @throws QuorateError `INVALID_ARGUMENT` if it is too large; what ends the wait, or why the store refuses one
 */
export async function putChunks(
  session: Session,
  keyOf: (index: number) => ByteString,
  payload: ByteString,
  ctx: OperationContext,
): Promise<Chunks> {
  if (!isChunked(payload)) return { count: 0, compare: [], detach: [], discard: async () => undefined };
  const count = Math.ceil(payload.length / CHUNK_BYTES);
  if (count > MAX_CHUNKS) {
    throw invalidArgument(
      `message is ${payload.length} bytes, limit is ${MAX_CHUNKS * CHUNK_BYTES}; store the payload externally and send a reference`,
    );
  }
  const compare: Compare[] = [];
  const detach: RequestOp[] = [];
  const puts: { readonly key: ByteString; readonly settled: Promise<Settled> }[] = [];
  const discard = async (): Promise<void> => {
    const discards = puts.map(async ({ key, settled }) => session.writes.discard(key, (await settled).revision));
    // One that was refused is not there, and one whose session has ended goes with it.
    await Promise.allSettled(discards);
  };
  for (let index = 0; index < count; index++) {
    const key = keyOf(index);
    const chunk = { key, value: payload.slice(index * CHUNK_BYTES, (index + 1) * CHUNK_BYTES) };
    const emptyTxn = { compare: [], success: [], failure: [] };
    const settled = session.writes.transact(emptyTxn, chunk);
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

/** @throws QuorateError `MALFORMED` if some are gone */
export async function readChunks(
  read: (request: RangeRequest) => Promise<readonly KeyValue[]>,
  prefix: ByteString,
  count: number,
): Promise<ByteString> {
  const rangeEnd = prefixEnd(prefix);
  const chunks: ByteString[] = [];
  for (let from = prefix; chunks.length < count; ) {
    const kvs = await read(rangeRequest(from, { rangeEnd, limit: CHUNKS_PER_READ }));
    const last = kvs.at(-1);
    if (last === undefined) throw malformed(`a message at ${prefix}, with ${chunks.length} of ${count} chunks,`);
    chunks.push(...kvs.map(({ value }) => value));
    from = `${last.key}\0`;
  }
  return chunks.join("");
}
