/** What a continuation replaces: the job in the task's message, and the keys of its last run. */

import { deleteOp, deletePrefixOp, prefixEnd, putOp } from "../../../client/kv/requests.ts";
import type { ByteString, KeyValue, RequestOp } from "../../../shared/wire/kv.ts";
import { resetCountOp } from "../../queue/store/attempt-count.ts";
import { decodeStored, encodeStored } from "../../queue/store/envelope.ts";
import { splitPayload } from "../../storage/chunks.ts";
import type { Continuing } from "./events.ts";
import type { KeySpace } from "./stage.ts";
import { PATHS } from "./steps/step-format.ts";
import { encodeJob } from "./task/format.ts";

const OF_ONE_RUN = [PATHS.steps, PATHS.delays, PATHS.outcomes, PATHS.largeResults, PATHS.patch("")];

/** Returns the new value of the message, and the other writes. */
export function continuation(
  { keys, layout }: KeySpace,
  messageId: ByteString,
  message: Pick<KeyValue, "key" | "value">,
  { job, staged, carried, effects }: Continuing,
): { readonly value: ByteString; readonly writes: readonly RequestOp[] } {
  const root = keys.steps(job.id);
  const payload = staged === undefined ? encodeJob(job) : "";
  const chunks = splitPayload(payload);
  const { c: _, ...envelope } = decodeStored(message.key, message.value).envelope;
  const count = staged?.count ?? chunks.length;
  const stored = count === 0 ? { envelope, payload } : { envelope: { ...envelope, c: count }, payload: "" };
  const writes = [
    ...chunks.map((chunk, at) => putOp(layout.chunk(messageId, at), chunk)),
    ...(staged?.commit ?? [deleteOp(layout.chunk(messageId, count), prefixEnd(layout.chunks(messageId)))]),
    resetCountOp(layout.attempts(messageId)),
    deleteOp(keys.checkpoint(job.id)),
    deletePrefixOp(keys.checkpointChunks(job.id)),
    deleteOp(root + PATHS.input),
    ...OF_ONE_RUN.map((path) => deletePrefixOp(root + path)),
    ...[...carried].map(([path, value]) => (value === null ? deleteOp(root + path) : putOp(root + path, value))),
    ...effects,
  ];
  return { value: encodeStored(stored), writes };
}
