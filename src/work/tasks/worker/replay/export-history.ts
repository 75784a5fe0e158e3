/** Reads histories without decoding a value, so it needs no codec and no key. */

import { hasCode, type OperationContext } from "../../../../client/context/operation-context.ts";
import { malformed } from "../../../../client/kv/errors.ts";
import { readKeys } from "../../../../client/kv/multi-read.ts";
import { prefixEnd, rangeRequest } from "../../../../client/kv/requests.ts";
import { GrpcStatus, QuorateError } from "../../../../errors.ts";
import { textOf } from "../../../../shared/wire/byte-string.ts";
import { attemptCountOf } from "../../../queue/store/attempt-count.ts";
import { DEFAULT_PRIORITY } from "../../../queue/store/send-options.ts";
import { batchesOf } from "../../../storage/bulk.ts";
import { taskUnknown } from "../../format/errors.ts";
import { claimKeyOf } from "../../format/stage.ts";
import { isOutput } from "../../format/steps/output-format.ts";
import { chunkPathsOf, PATHS, type StepData, stepsIn } from "../../format/steps/step-format.ts";
import { decodeRecord, jobText } from "../../format/task/format.ts";
import { LOG_PREFIX } from "../../format/task/log-format.ts";
import type { OpenRecord } from "../../format/task/record.ts";
import { storedOutcomesOf } from "../../store/dependencies.ts";
import { readHistory, readInput } from "../../store/history.ts";
import { joinValue } from "../../store/outcome.ts";
import { readArchive, readerFor, readSteps } from "../../store/steps/read-steps.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import { encodeSteps, HISTORY_FORMAT, HISTORY_VERSION, type TaskHistory } from "./history-format.ts";
import { ReadOnlyStore } from "./read-only-store.ts";

const CHUNKS_PER_READ = 8;
const KEYS_PER_READ = 1_000;
const MAX_COMPACTIONS = 3;

/** Yields the IDs of the unfinished tasks that may have steps. It reads no other task, and misses none that changes its stage. */
export async function* idsWithSteps(typeContext: TaskTypeContext, ctx: OperationContext): AsyncGenerator<string> {
  const [read, prefix] = [readerFor(typeContext, ctx), typeContext.keys.allSteps];
  const page = { rangeEnd: prefixEnd(prefix), limit: KEYS_PER_READ, keysOnly: true, maxCount: 0 };
  for (let from = prefix; ;) {
    const parts = (await read(rangeRequest(from, page))).map(({ key }) => key.slice(prefix.length).split("/")[0] ?? "");
    for (const part of new Set(parts)) yield decodeURIComponent(part);
    if (parts.length < KEYS_PER_READ) return;
    from = prefixEnd(`${prefix}${parts.at(-1)}/`);
  }
}

/** @throws QuorateError `TASK_UNKNOWN`, `TASK_FINISHED`, `MALFORMED` */
export async function exportTask(
  typeContext: TaskTypeContext,
  id: string,
  ctx: OperationContext,
): Promise<TaskHistory> {
  const { store, keys } = typeContext;
  for (let compactions = 0; ; compactions++) {
    const { header } = await ctx.race(
      store.range(rangeRequest(keys.record(id), { keysOnly: true }), ctx.callOptions()),
    );
    try {
      return await exportTaskAt(typeContext, id, header.revision, ctx);
    } catch (error) {
      if (!hasCode(error, "COMPACTED") || compactions === MAX_COMPACTIONS) throw error;
    }
  }
}

export async function exportTaskAt(
  live: TaskTypeContext,
  id: string,
  revision: number,
  ctx: OperationContext,
): Promise<TaskHistory> {
  const typeContext = { ...live, store: new ReadOnlyStore(live.store, live.store, revision) };
  const [kv] = await readerFor(typeContext, ctx)(rangeRequest(live.keys.record(id)));
  if (kv === undefined) throw taskUnknown(id);
  const record = decodeRecord(kv.key, kv.value);
  if (record.state === "done" || record.state === "cancelled") {
    const message = `task ${id} is ${record.state}, and has dropped the patches and large results that a replay needs: export an unfinished or failed task`;
    throw new QuorateError("TASK_FINISHED", GrpcStatus.failedPrecondition, message);
  }
  const history = await readHistory(typeContext, id, record, ctx);
  const input = await readInput(typeContext, history, ctx);
  const { data, ...state } =
    record.state === "open"
      ? await readOpenState(typeContext, id, record, ctx)
      : { data: await readArchive(typeContext, id, history, ctx), attempt: record.attempts, checkpoint: "" };
  if (input === null || data === null) throw malformed(`the task ${id}, which lacks its input or its steps,`);
  for (const path of data.keys()) {
    if (path.startsWith(PATHS.incoming) || path.startsWith(LOG_PREFIX) || isOutput(path)) data.delete(path);
  }
  const {
    key,
    labels,
    attempts,
    parent,
    scheduledAt,
    after = [],
    priority = DEFAULT_PRIORITY,
    submittedAt = 0,
  } = history;
  const run = history.run ?? (record.state === "open" ? record.messageId : (stepsIn(data)[0]?.run ?? ""));
  return {
    format: HISTORY_FORMAT,
    version: HISTORY_VERSION,
    type: live.type,
    id,
    revision,
    priority,
    submittedAt,
    ...state,
    job: jobText({ id, ...input, key, labels, attempts, parent, run, scheduledAt }),
    dependencies: JSON.stringify(await storedOutcomesOf(typeContext, { id, run }, after, ctx)),
    steps: encodeSteps(data),
  };
}

async function readOpenState(
  typeContext: TaskTypeContext,
  id: string,
  record: OpenRecord,
  ctx: OperationContext,
): Promise<Pick<TaskHistory, "attempt" | "checkpoint"> & { readonly data: StepData }> {
  const { store, keys, layout } = typeContext;
  const [read, root] = [readerFor(typeContext, ctx), keys.steps(id)];
  const { data } = await readSteps(read, root);
  const chunks = stepsIn(data).flatMap((step) => chunkPathsOf(step).map((path) => root + path));
  for (const batch of batchesOf(chunks, CHUNKS_PER_READ)) {
    for (const [key, { value }] of await readKeys(store, batch, ctx)) data.set(key.slice(root.length), value);
  }
  const [count, claim] = [layout.attempts(record.messageId), claimKeyOf(typeContext, record)];
  const found = await readKeys(store, [count, claim, keys.checkpoint(id)], ctx);
  const head = found.get(keys.checkpoint(id));
  return {
    data,
    attempt: Math.max(1, attemptCountOf(found.get(count)) + (found.has(claim) ? 0 : 1)),
    checkpoint: head === undefined ? "" : textOf(await joinValue(read, head.key, head.value)),
  };
}
