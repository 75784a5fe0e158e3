/** Reads the steps and the mailbox of a task, and their archive once it has finished. */

import { hasCode, type OperationContext } from "../../../../client/context/operation-context.ts";
import { getPrefixOp } from "../../../../client/kv/multi-read.ts";
import { comparison, getOp, prefixEnd, rangeRequest } from "../../../../client/kv/requests.ts";
import type { ByteString, Compare, KeyValue, LeaseId, RangeRequest, RequestOp } from "../../../../shared/wire/kv.ts";
import { batchesOf } from "../../../storage/bulk.ts";
import { CHUNK_BYTES, CHUNKS_PER_READ, type ReadRange, readChunks } from "../../../storage/chunks.ts";
import { OUTPUTS } from "../../format/steps/output-format.ts";
import { type ArchiveWrites, archiveChunks, archiveWrites, unpackArchive } from "../../format/steps/step-archive.ts";
import { chunkPathsOf, headIn, PATHS, pendingIn, type StepData, stepsIn } from "../../format/steps/step-format.ts";
import type { History } from "../../format/task/record.ts";
import type { TaskTypeContext } from "../type-context.ts";
import { warnUnreceived } from "./unreceived.ts";

/** The limits of a task bound the size of a page, because it has no large results. */
const PAGE = 1_000;

export interface StepSnapshot {
  readonly data: StepData;
  /** The highest modification revision on the first page. Everything that was written until then was read. */
  readonly seenRevision: number;
  /** The mailbox's totals, unless they have changed since `seenRevision`. */
  readonly totals?: KeyValue | undefined;
}

export function readerFor({ store }: TaskTypeContext, ctx: OperationContext): ReadRange {
  return async (request) => (await ctx.race(store.range(request, ctx.callOptions()))).kvs;
}

/** Returns the first request of `readSteps`. */
export function firstPageOf(root: ByteString, under: ByteString = ""): RangeRequest {
  const rangeEnd = under === "" ? root + PATHS.largeResults : prefixEnd(root + under);
  return rangeRequest(root + under, { rangeEnd, limit: PAGE, maxCount: 0 });
}

/**
 * Leaves out the large results of children, the chunks of steps, and stream entries.
 * @param root the prefix of the task's keys
 * @param firstPage the response to `firstPageOf`, if the caller has it
 */
export async function readSteps(
  read: ReadRange,
  root: ByteString,
  under: ByteString = "",
  firstPage?: readonly KeyValue[],
): Promise<StepSnapshot> {
  const data: StepData = new Map();
  const request = firstPageOf(root, under);
  let seenRevision: number | undefined;
  let totals: KeyValue | undefined;
  for (let kvs = firstPage ?? (await read(request)); ;) {
    seenRevision ??= Math.max(0, ...kvs.map(({ modRevision }) => modRevision));
    for (const kv of kvs) {
      const path = kv.key.slice(root.length);
      data.set(path, kv.value);
      if (path === PATHS.totals && kv.modRevision <= seenRevision) totals = kv;
    }
    if (kvs.length < PAGE) return { data, seenRevision, totals };
    kvs = await read({ ...request, key: `${kvs.at(-1)?.key}\0` });
  }
}

/** Returns the prefixes of the runs that have steps. They are taken from the keys, because a run is stored with the input. */
export async function readRuns(read: ReadRange, root: ByteString): Promise<ByteString[]> {
  const first = { rangeEnd: root + PATHS.reservations, keysOnly: true, limit: 1, maxCount: 0 };
  const runs: ByteString[] = [];
  for (let from = root + PATHS.steps; ;) {
    const [kv] = await read(rangeRequest(from, first));
    if (kv === undefined) return runs;
    const run = PATHS.runOf(kv.key.slice(root.length));
    runs.push(run);
    from = prefixEnd(root + run);
  }
}

/** Adds the chunks of the steps in `data`, as far as they exist. */
export async function readResultChunks(read: ReadRange, root: ByteString, data: StepData): Promise<void> {
  const pending = [...data].flatMap(([path, stored]) =>
    path.startsWith(PATHS.reservations) ? [{ value: headIn(stored) ?? "" }] : [],
  );
  for (const step of [...stepsIn(data, { skipsDamaged: true }), ...pending]) {
    for (const paths of batchesOf(chunkPathsOf(step), CHUNKS_PER_READ)) {
      const kvs = await read(rangeRequest(`${root}${paths[0]}`, { rangeEnd: `${root}${paths.at(-1)}\0` }));
      for (const { key, value } of kvs) data.set(key.slice(root.length), value);
    }
  }
}

/** Reads the entries of the streams whose heads are in `data`. */
export async function readEntries(read: ReadRange, root: ByteString, data: StepData): Promise<StepData> {
  const hasStreams = [...data.keys()].some((path) => path.startsWith(OUTPUTS.heads));
  return hasStreams ? (await readSteps(read, root, OUTPUTS.allEntries)).data : new Map();
}

/**
 * Returns a comparison that holds until the task is sent another message. Call it before `readSteps`, between whose pages
 * a message could arrive.
 */
export async function guardMailbox(
  read: ReadRange,
  root: ByteString,
): Promise<{ readonly unchanged: Compare; readonly isEmpty: boolean }> {
  const key = root + PATHS.totals;
  const [kv] = await read(rangeRequest(key, { keysOnly: true }));
  return { unchanged: comparison(key, { modRevision: kv?.modRevision ?? 0 }), isEmpty: kv === undefined };
}

/** Like `archiveWrites`, for a task that no worker holds. Also deletes the task's notices. */
export async function archiveUnclaimed(
  typeContext: TaskTypeContext,
  id: string,
  isFailed: boolean,
  lease: LeaseId,
  ctx: OperationContext,
): Promise<ArchiveWrites & { readonly data: StepData }> {
  const { keys } = typeContext;
  const [read, root] = [readerFor(typeContext, ctx), keys.steps(id)];
  const mailbox = await guardMailbox(read, root);
  // A stream of messages must not delay a cancellation.
  const [unchanged, discardsIf] = isFailed ? [[mailbox.unchanged]] : [[], mailbox.unchanged];
  const { data } = await readSteps(read, root);
  for (const [path, entry] of await readEntries(read, root, data)) data.set(path, entry);
  if (isFailed) await readResultChunks(read, root, data);
  else warnUnreceived(typeContext, id, pendingIn(data));
  return { ...archiveWrites(keys, id, data, { isFailed, lease, mayHaveNotices: true, discardsIf }), unchanged, data };
}

/** Returns null if the archive was deleted meanwhile. */
export async function readArchive(
  typeContext: TaskTypeContext,
  id: string,
  { stepBytes = 0 }: Pick<History, "stepBytes">,
  ctx: OperationContext,
): Promise<StepData | null> {
  const prefix = archiveChunks(typeContext.keys, id, stepBytes);
  let packed: ByteString;
  try {
    packed = await readChunks(readerFor(typeContext, ctx), prefix, Math.ceil(stepBytes / CHUNK_BYTES));
  } catch (error) {
    if (!hasCode(error, "MALFORMED")) throw error;
    return null;
  }
  return unpackArchive(prefix, packed, stepBytes);
}

/** Finds a key if a cancelled task needs another run: for its cleanup steps, or for an SQL transaction that may have committed. */
export function lastRunOps(keys: TaskTypeContext["keys"], id: string): readonly RequestOp[] {
  const root = keys.steps(id);
  return [
    getOp(root + PATHS.cleanups),
    getPrefixOp(root + PATHS.completions, { keysOnly: true, limit: 1, maxCount: 0 }),
  ];
}
