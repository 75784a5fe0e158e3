/**
 * The checkpoint of a failed task. It is archived with the steps, and a retry that keeps it moves it back to its own key.
 * Only `History.hasCheckpoint` says that it is current: an older client's retry leaves it among the steps.
 */

import { malformed } from "../../../../client/kv/errors.ts";
import { deletePrefixOp, putOp } from "../../../../client/kv/requests.ts";
import type { ByteString, RequestOp } from "../../../../shared/wire/kv.ts";
import type { TaskKeys } from "../task/keys.ts";
import { chunkRangeOf, generationOf, splitValue } from "../task/large-value.ts";
import { recipientTypeOf } from "../task/sending-task.ts";
import { PATHS, type StepData } from "./step-format.ts";

/** The first step of a long job of `httpHandler`. */
export const LONG_JOB_STEP = "quorate.http.token";

/** A larger checkpoint is restored in chunks, because the retry's transaction also has the input. */
const MAX_INLINE_BYTES = 32 << 10;

/** Deliveries and long jobs use checkpoints as the library's own marks, which their retries must drop. */
export function isOwnCheckpoint(type: string, data: StepData): boolean {
  return (
    recipientTypeOf(type) !== undefined || [...data.keys()].some((path) => path.includes(`:step:${LONG_JOB_STEP}:`))
  );
}

export function archiveCheckpoint(data: StepData, checkpoint: ByteString, fence: bigint): void {
  const { head, chunks } = splitValue(PATHS.checkpoint, checkpoint, generationOf(fence));
  for (const [path, value] of [[PATHS.checkpoint, head] as const, ...chunks]) data.set(path, value);
}

/** @throws QuorateError `MALFORMED` */
export function archivedCheckpoint(id: string, data: StepData): ByteString {
  const head = data.get(PATHS.checkpoint);
  if (head === undefined) throw malformed(`the checkpoint of the task ${id}`);
  const range = chunkRangeOf(PATHS.checkpoint, head);
  if (range === null) return head;
  const paths = [...data.keys()].filter((path) => path.startsWith(range.prefix));
  return paths
    .sort()
    .map((path) => data.get(path))
    .join("");
}

export function dropCheckpoint(data: StepData): void {
  for (const path of data.keys()) if (path.startsWith(PATHS.checkpoint)) data.delete(path);
}

/** Returns the head for the retry's transaction, and the writes that must precede it. Every holder's generation is higher. */
export function restoredCheckpoint(
  keys: TaskKeys,
  id: string,
  checkpoint: ByteString,
): { readonly head: ByteString; readonly chunks: readonly RequestOp[] } {
  const { head, chunks } = splitValue(keys.checkpoint(id), checkpoint, generationOf(0n), MAX_INLINE_BYTES);
  return { head, chunks: chunks.map((chunk) => putOp(...chunk)) };
}

/** Deletes the chunks that an unfinished retry may have written. */
export function discardRestoredOp(keys: TaskKeys, id: string): RequestOp {
  return deletePrefixOp(keys.checkpointChunks(id));
}
