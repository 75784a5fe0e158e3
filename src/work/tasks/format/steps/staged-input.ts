/**
 * Writes the next job of a continuation that does not fit in one request. The current job must stay readable until the
 * commit, and both belong under the same prefix:
 *
 *     0000, …            the current job
 *     g<series>-<n>      empty separators
 *     g<series>.<n>      the next job, without its first chunk
 *
 * Every release joins whole pages of keys until it has as many as the message names, so the separators keep it from the
 * next job. The commit writes the first chunk at `0000`, where listings look for the task's ID, and deletes what lies
 * between that and the others. Any later continuation or ending deletes what a crash has left.
 */

import { hex } from "../../../../client/kv/ordered-ids.ts";
import { deleteOp, prefixEnd, putOp } from "../../../../client/kv/requests.ts";
import type { ByteString, RequestOp } from "../../../../shared/wire/kv.ts";
import { encodeStored, type Stored } from "../../../queue/store/envelope.ts";
import { CHUNK_BYTES, CHUNKS_PER_READ, MAX_INLINE_BYTES } from "../../../storage/chunks.ts";
import type { Layout } from "../../../storage/layout.ts";

/** Leaves the commit enough space for the effects. */
const FIRST_CHUNK_BYTES = MAX_INLINE_BYTES;

export interface StagedInput {
  /** Must be written in order, before `commit`. */
  readonly requests: readonly (readonly RequestOp[])[];
  readonly commit: readonly RequestOp[];
  readonly count: number;
}

/** Moves an inline job to a chunk, because a worker deletes chunks only if the message has some. */
export function moveToChunk(
  layout: Layout,
  message: { readonly key: ByteString; readonly messageId: ByteString; readonly stored: Stored },
): { readonly stored: Stored; readonly writes: readonly RequestOp[] } {
  const { envelope, payload } = message.stored;
  const stored = { envelope: { ...envelope, c: 1 }, payload: "" };
  const chunk = putOp(layout.chunk(message.messageId, 0), payload);
  return { stored, writes: [putOp(message.key, encodeStored(stored)), chunk] };
}

/** @param lastKey that of the current job's last chunk */
export function stageInput(layout: Layout, messageId: ByteString, lastKey: ByteString, job: ByteString): StagedInput {
  const prefix = layout.chunks(messageId);
  const [, previous = "0"] = /^g(\w+)/.exec(lastKey.slice(prefix.length)) ?? [];
  const series = `${prefix}g${hex(Number.parseInt(previous, 16) + 1, 10)}`;
  const separators = Array.from({ length: CHUNKS_PER_READ - 1 }, (_, at) => putOp(`${series}-${hex(at, 4)}`, ""));
  const chunks: RequestOp[][] = [];
  for (let at = FIRST_CHUNK_BYTES; at < job.length; at += CHUNK_BYTES) {
    chunks.push([putOp(`${series}.${hex(chunks.length + 1, 4)}`, job.slice(at, at + CHUNK_BYTES))]);
  }
  return {
    requests: [[deleteOp(`${lastKey}\0`, prefixEnd(prefix))], separators, ...chunks],
    commit: [
      putOp(layout.chunk(messageId, 0), job.slice(0, FIRST_CHUNK_BYTES)),
      deleteOp(layout.chunk(messageId, 1), `${series}.`),
    ],
    count: chunks.length + 1,
  };
}
