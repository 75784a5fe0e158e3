/**
 * Reads the results of a task's steps of one name, without its input, its result or its other steps.
 *
 * The archive of a finished task has no index. A client therefore reads one archive of a type at a time, and caches what
 * it has found, so that neither repeated nor concurrent calls multiply the cost.
 */
import type { CallOptions } from "../../../../client/connection/store.ts";
import { OperationContext } from "../../../../client/context/operation-context.ts";
import { getOp, rangeRequest } from "../../../../client/kv/requests.ts";
import { PATHS, type StepData, stepsIn, valueOf } from "../../format/steps/step-format.ts";
import { decodeRecord, isOpenAt } from "../../format/task/format.ts";
import { readFinishedHistory } from "../../store/history.ts";
import { readArchive, readerFor, readRuns, readSteps } from "../../store/steps/read-steps.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";

const MAX_CACHED_TASKS = 1_000;

interface Search {
  readonly typeContext: TaskTypeContext;
  readonly id: string;
  readonly name: string;
  readonly ctx: OperationContext;
}

/** An unknown task has no results. One that cannot be decoded is returned in its stored form. */
export async function readStepResults(
  typeContext: TaskTypeContext,
  id: string,
  name: string,
  call: CallOptions,
): Promise<unknown[]> {
  using ctx = new OperationContext(typeContext.store.clock, call);
  const search = { typeContext, id, name, ctx };
  for (let version = await readVersion(search); version.revision !== 0;) {
    const { isOpen, revision } = version;
    const stored = await (isOpen ? fromSteps(search) : fromCache(search, revision));
    // A finish or a retry moves the steps.
    version = await readVersion(search);
    if (version.revision === revision) return await Promise.all(stored.map((each) => typeContext.codec.inspect(each)));
  }
  return [];
}

/** Leaves out the record's value, which can hold the result. The revision of an unknown task is 0. */
async function readVersion({ typeContext, id, ctx }: Search): Promise<{ isOpen: boolean; revision: number }> {
  const key = typeContext.keys.record(id);
  const reads = [getOp(key, { keysOnly: true })];
  const request = { compare: [isOpenAt(key)], success: reads, failure: reads };
  const { succeeded, responses } = await ctx.race(typeContext.store.txn(request, ctx.callOptions()));
  const [kv] = responses.flatMap((each) => (each.type === "range" ? each.result.kvs : []));
  return { isOpen: succeeded, revision: kv?.modRevision ?? 0 };
}

async function fromSteps({ typeContext, id, name, ctx }: Search): Promise<readonly unknown[]> {
  const [read, root] = [readerFor(typeContext, ctx), typeContext.keys.steps(id)];
  const results: unknown[] = [];
  for (const run of await readRuns(read, root)) {
    results.push(...resultsIn((await readSteps(read, root, PATHS.stepsNamed(run, name))).data, name));
  }
  return results;
}

async function fromCache(search: Search, revision: number): Promise<readonly unknown[]> {
  const { typeContext, id, name, ctx } = search;
  const archives = typeContext.state.archivedResults;
  const [{ cache }, key] = [archives, JSON.stringify([id, revision, name])];
  const cached = cache.get(key);
  if (cached !== undefined) return cached;
  const reading = archives.lastRead.then(async () => {
    ctx.throwIfDone();
    const results = cache.get(key) ?? (await fromArchive(search));
    const [oldest = key] = cache.set(key, results).keys();
    if (cache.size > MAX_CACHED_TASKS) cache.delete(oldest);
    return results;
  });
  archives.lastRead = reading.catch(() => undefined);
  return await ctx.race(reading);
}

async function fromArchive({ typeContext, id, name, ctx }: Search): Promise<readonly unknown[]> {
  const [kv] = await readerFor(typeContext, ctx)(rangeRequest(typeContext.keys.record(id)));
  const record = kv && decodeRecord(kv.key, kv.value);
  if (record === undefined || record.state === "open") return [];
  const data = await readArchive(typeContext, id, await readFinishedHistory(typeContext, id, record, ctx), ctx);
  return data === null ? [] : resultsIn(data, name);
}

function resultsIn(data: StepData, name: string): unknown[] {
  return stepsIn(data, { skipsDamaged: true })
    .filter((step) => step.kind === "step" && step.name === name && step.state === "done")
    .map(valueOf);
}
