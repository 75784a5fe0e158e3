/**
 * Keeps the outcomes of children that finish after their parent has failed, because a child may expire before the retry.
 * They arrive in the parent's mailbox, and a worker's resumer moves them to the lease of its archive.
 */

import type { OperationContext } from "../../../../client/context/operation-context.ts";
import { readPages } from "../../../../client/kv/range-pages.ts";
import { prefixEnd, rangeRequest } from "../../../../client/kv/requests.ts";
import type { ByteString, Compare } from "../../../../shared/wire/kv.ts";
import { moveOutcomes } from "../../format/child-outcome.ts";
import type { StoredTask } from "../../format/stage.ts";
import { lateOutcomes, noOutcomeAfter, unpackArchive } from "../../format/steps/step-archive.ts";
import { PATHS, type StepData } from "../../format/steps/step-format.ts";
import { commit } from "../stored-task.ts";
import type { TaskTypeContext } from "../type-context.ts";
import { readerFor, readSteps } from "./read-steps.ts";

/** An outcome has about 8 KiB at most. */
const OUTCOMES_PER_WRITE = 32;

/** Returns a comparison that holds until another outcome arrives, or null if the task or an outcome has changed. */
export async function keepLateOutcomes(
  typeContext: TaskTypeContext,
  task: StoredTask,
  ctx: OperationContext,
): Promise<Compare | null> {
  const { store, keys } = typeContext;
  const mailbox = keys.steps(task.id) + PATHS.outcomes;
  const page = { rangeEnd: prefixEnd(mailbox), limit: OUTCOMES_PER_WRITE, maxCount: 0 };
  let revision = 0;
  for await (const { kvs, header } of readPages(store, rangeRequest(mailbox, page), ctx)) {
    revision ||= header.revision;
    if (kvs.length > 0 && !(await commit(typeContext, [moveOutcomes(keys, task, kvs)], ctx))) return null;
  }
  return noOutcomeAfter(keys.steps(task.id), revision);
}

/** Returns the latest outcome of each such child, by its path in the mailbox. */
export async function readLateOutcomes(
  typeContext: TaskTypeContext,
  id: string,
  ctx: OperationContext,
): Promise<StepData> {
  const [{ keys }, read] = [typeContext, readerFor(typeContext, ctx)];
  // In this order, an outcome that moves meanwhile is still found.
  const mailbox = await readSteps(read, keys.steps(id), PATHS.outcomes);
  const moved = await readSteps(read, "", lateOutcomes(keys, id));
  const unpacked = [...moved.data].flatMap(([key, packed]) => [...unpackArchive(key, packed)]);
  return new Map<ByteString, ByteString>([...unpacked, ...mailbox.data]);
}
