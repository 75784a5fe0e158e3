/** Writes a large input ahead of its continuation; see `../../format/steps/staged-input.ts`. */
import { malformed } from "../../../../client/kv/errors.ts";
import { prefixEnd, rangeRequest } from "../../../../client/kv/requests.ts";
import type { Delivery } from "../../../queue/delivery/delivery.ts";
import type { Layout } from "../../../storage/layout.ts";
import { moveToChunk, type StagedInput, stageInput } from "../../format/steps/staged-input.ts";
import { encodeJob } from "../../format/task/format.ts";
import { type Job } from "../../format/task/record.ts";

export async function writeNextInput(layout: Layout, delivery: Delivery<Job>, job: Job): Promise<StagedInput> {
  const { messageId } = delivery.stored;
  const { c: count } = delivery.stored.stored.envelope;
  if (count === undefined) {
    const { stored, writes } = moveToChunk(layout, delivery.stored);
    await delivery.rewrite(stored, writes);
  }
  const [prefix, limit] = [layout.chunks(messageId), count ?? 1];
  const current = await delivery.claim.read(
    rangeRequest(prefix, { rangeEnd: prefixEnd(prefix), limit, keysOnly: true }),
  );
  const last = current[limit - 1];
  if (last === undefined) throw malformed(`a message at ${prefix}, with ${current.length} of ${limit} chunks,`);
  const staged = stageInput(layout, messageId, last.key, encodeJob(job));
  for (const request of staged.requests) await delivery.write(request);
  return staged;
}
