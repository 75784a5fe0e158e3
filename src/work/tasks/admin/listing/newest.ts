/**
 * Pages through tasks, newest first.
 *
 * No key is ordered by time unless its ID was generated, so the store sorts the keys of a state by their revision. It
 * visits the whole range for that. A range with more than `MAX_SORTED` keys is therefore read in descending ID order.
 *
 * The cursor is `r<revision>.<tie>` or `i<ID>`. It keeps the order of the first page, even if the range grows or shrinks.
 */

import { textOfPart } from "../../../../client/kv/names.ts";
import { prefixEnd, rangeRequest } from "../../../../client/kv/requests.ts";
import type { NextRead } from "../../../../client/kv/value-scan.ts";
import { badValue } from "../../../../shared/arguments/check.ts";
import { type ByteString, type KeyValue, SortOrder, SortTarget } from "../../../../shared/wire/kv.ts";
import { messageIdOf } from "../../../storage/layout.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import { isUnindexed } from "./filter.ts";
import { summarize, type TaskSummary } from "./list.ts";
import type { Matcher } from "./match.ts";
import { scanRange } from "./record-scan.ts";
import {
  countSources,
  type ListedTask,
  recordSource,
  type Selection,
  type Source,
  sourcesOf,
  stateOf,
} from "./sources.ts";

const MAX_SORTED = 25_000;
/** Done tasks are found among all records. With more other records than this, too many of them can be newer. */
const MAX_OTHER_RECORDS = 4_000;
export const MAX_EXAMINED = 1_000;

export interface PageQuery {
  readonly selection: Selection;
  /** Set in a search by labels, for which it replaces the sources of `selection`. */
  readonly labelled: Source | undefined;
  /** Encoded. */
  readonly idPrefix: ByteString;
  readonly limit: number;
  readonly cursor: string | null;
  readonly matcher: Matcher;
  readonly maxExamined: number;
  /** Called for each candidate that the cursor passes. */
  readonly onExamined: (id: string | undefined) => void;
}

export interface SortedPage {
  readonly tasks: readonly TaskSummary[];
  readonly cursor: string | null;
  readonly sortedBy: "time" | "id";
}

/** A position in the order by time. `tie` orders the keys that one transaction wrote. */
interface Position {
  readonly revision: number;
  readonly tie: ByteString;
}

interface Candidate extends Position {
  readonly source: Source;
  readonly kv: KeyValue;
}

interface Scan {
  readonly sources: readonly Source[];
  readonly after: Position | null;
  /** The number of keys to read from each source. */
  readonly window: number;
  /** Whether done tasks are selected and exist. Their records have leases. */
  readonly hasDone: boolean;
}

/** @param countOthers returns the number of the type's tasks that are not done, which is exact below `maxCount` */
export async function newestTasks(
  typeContext: TaskTypeContext,
  query: PageQuery,
  countOthers: (maxCount: number) => Promise<number>,
  nextRead: NextRead,
): Promise<SortedPage> {
  const { labelled, selection, idPrefix, cursor } = query;
  const [match, revision, tie = "", lastId] = /^(?:r(\d{1,15})\.(.*)|i(.+))$/.exec(cursor ?? "") ?? [];
  if (cursor !== null && match === undefined) {
    throw badValue(cursor, "tasks.page", "cursor", "use a cursor with the order of its page");
  }
  if (lastId !== undefined) return await byId(typeContext, query, lastId, nextRead);
  const sources = labelled ? [labelled] : sourcesOf(typeContext, selection, idPrefix, nextRead);
  const size = await countSources(typeContext, sources, MAX_SORTED + 1, nextRead());
  const others = selection === "done" && !labelled ? Math.min(size, await countOthers(MAX_OTHER_RECORDS + 1)) : 0;
  if (cursor === null && (size > MAX_SORTED || others > MAX_OTHER_RECORDS)) {
    return await byId(typeContext, query, null, nextRead);
  }
  const after = revision === undefined ? null : { revision: Number(revision), tie };
  const isExact =
    selection === undefined ||
    (!labelled && sources.every(({ prefix }) => !prefix.startsWith(typeContext.keys.records)));
  const window =
    (isExact && !isUnindexed(query.matcher.search) ? 2 * query.limit : MAX_EXAMINED) +
    Math.min(others, MAX_OTHER_RECORDS);
  const hasDone = selection === "done" && size > others;
  return await byTime(typeContext, query, { sources, after, window, hasDone }, nextRead);
}

async function byTime(
  typeContext: TaskTypeContext,
  { labelled, selection, limit, matcher, maxExamined, onExamined }: PageQuery,
  scan: Scan,
  nextRead: NextRead,
): Promise<SortedPage> {
  const { sources, after } = scan;
  // A finish writes the task's record and its labels' entries again.
  const byLastWrite =
    selection === "done" || (labelled !== undefined && (selection === "failed" || selection === "cancelled"));
  const reads = await Promise.all(
    sources.map((source) => newestKeys(typeContext, source, byLastWrite, scan, nextRead)),
  );
  // Below this revision, one of the sources has keys that were not read.
  const floor = Math.max(...reads.map((read) => read.floor));
  const candidates = reads
    .flatMap((read) => read.candidates)
    .filter((candidate) => candidate.revision >= floor && (after === null || compare(candidate, after) > 0))
    // A record that was never overwritten and has no lease is still open.
    .filter(({ kv }) => selection !== "done" || kv.version > 1 || kv.lease !== 0n)
    .sort(compare);
  const tasks = new Map<string, TaskSummary>();
  let examined = 0;
  while (examined < Math.min(candidates.length, maxExamined) && tasks.size < limit) {
    const batch = candidates.slice(
      examined,
      examined + Math.min(50, maxExamined - examined, Math.max(limit - tasks.size, 10)),
    );
    const listed = await Promise.all(batch.map((candidate) => taskOf(typeContext, candidate, nextRead)));
    const found = listed.filter((task) => task !== null);
    const summaries = await summarize(typeContext, found, matcher, nextRead());
    for (const task of listed) {
      if (tasks.size === limit) break;
      examined++;
      onExamined(task?.id);
      const summary = summaries.find(({ id }) => id === task?.id);
      if (summary !== undefined) tasks.set(summary.id, summary);
    }
  }
  const last =
    examined < candidates.length ? candidates[examined - 1] : floor > 0 ? { revision: floor, tie: "" } : null;
  return { tasks: [...tasks.values()], cursor: last ? `r${last.revision}.${last.tie}` : null, sortedBy: "time" };
}

/** Sorts the newest first. */
function compare(a: Position, b: Position): number {
  return b.revision - a.revision || (a.tie === b.tie ? 0 : a.tie < b.tie ? 1 : -1);
}

/** Returns all keys from `after`'s revision down to `floor`, which is 0 if there are no older keys. */
async function newestKeys(
  { store }: TaskTypeContext,
  source: Source,
  byLastWrite: boolean,
  { after, window, hasDone }: Scan,
  nextRead: NextRead,
): Promise<{ readonly candidates: readonly Candidate[]; readonly floor: number }> {
  const { keyedBy } = source;
  const { key: first, rangeEnd } = source.range;
  const revisionOf = (kv: KeyValue): number => (byLastWrite ? kv.modRevision : kv.createRevision);
  const between = (min: number, max: number): object =>
    byLastWrite ? { minModRevision: min, maxModRevision: max } : { minCreateRevision: min, maxCreateRevision: max };
  const range = { rangeEnd, keysOnly: true };
  const order = { sortOrder: SortOrder.descend, sortTarget: byLastWrite ? SortTarget.mod : SortTarget.create };
  // An empty tie means that the previous page ended with the last key of its revision.
  const max = after === null ? 0 : Math.max(1, after.revision - (after.tie === "" ? 1 : 0));
  const request = rangeRequest(first, { ...range, ...order, ...between(0, max), limit: window });
  const newest = await store.range(request, nextRead());
  let { kvs } = newest;
  const oldest = kvs.at(-1);
  const floor = newest.more && oldest !== undefined ? revisionOf(oldest) : 0;
  if (floor > 0) {
    // The limit can fall among the keys of one transaction, which the store returns in no useful order.
    const rest = await store.range(rangeRequest(first, { ...range, ...between(floor, floor) }), nextRead());
    kvs = [...kvs.filter((kv) => revisionOf(kv) > floor), ...rest.kvs];
  }
  if (hasDone && kvs.every(({ lease }) => lease === 0n) && kvs.some(({ version }) => version === 1)) {
    // etcd 3.7 omits the leases from a keys-only read, unless it sorts by value.
    const withLeases = { ...range, ...between(floor, max), sortTarget: SortTarget.value };
    ({ kvs } = await store.range(rangeRequest(first, withLeases), nextRead()));
  }
  const tieOf = (key: ByteString): ByteString =>
    keyedBy === "message" ? messageIdOf(key) : key.slice(key.lastIndexOf("/") + 1);
  return { candidates: kvs.map((kv) => ({ source, kv, revision: revisionOf(kv), tie: tieOf(kv.key) })), floor };
}

/** Finds the task of a key that was read without its value. */
async function taskOf(
  { store }: TaskTypeContext,
  candidate: Candidate,
  nextRead: NextRead,
): Promise<ListedTask | null> {
  const { source, kv, tie } = candidate;
  if (source.keyedBy === "task" && !source.keysOnly) return { id: textOfPart(tie) };
  const [whole] = source.keysOnly ? [kv] : (await store.range(rangeRequest(kv.key), nextRead())).kvs;
  return whole === undefined ? null : await source.taskOf(whole);
}

async function byId(
  typeContext: TaskTypeContext,
  { labelled, selection, idPrefix, limit, matcher, maxExamined, onExamined }: PageQuery,
  lastId: ByteString | null,
  nextRead: NextRead,
): Promise<SortedPage> {
  const state = stateOf(selection);
  const isIndexed = state === "failed" || state === "cancelled";
  const index = labelled ?? (isIndexed ? sourcesOf(typeContext, state, idPrefix, nextRead)[0] : undefined);
  const { prefix, keysOnly, taskOf: listedOf } = index ?? recordSource(typeContext, idPrefix);
  const base = prefix.slice(0, prefix.length - idPrefix.length);
  if (lastId?.startsWith(idPrefix) === false) {
    throw badValue(`i${lastId}`, "tasks.page", "cursor", "use a cursor with the state and prefix of its page");
  }
  const range = { key: prefix, rangeEnd: lastId === null ? prefixEnd(prefix) : `${base}${lastId}` };
  const recordState = index !== undefined || state === undefined ? undefined : state === "done" ? state : "open";
  const tasks: TaskSummary[] = [];
  let last = lastId;
  let examined = 0;
  const scan = scanRange(
    typeContext.store,
    range,
    { state: recordState, reverse: true, keysOnly, maxPage: maxExamined / 2 },
    nextRead,
  );
  for await (const { kvs } of scan) {
    const listed = await Promise.all(kvs.map(async (kv) => await listedOf(kv)));
    const found = listed.filter((task) => task !== null);
    const summaries = new Map(
      (await summarize(typeContext, found, matcher, nextRead())).map((task) => [task.id, task]),
    );
    for (const [at, { key }] of kvs.entries()) {
      if (tasks.length === limit || examined++ === maxExamined) return { tasks, cursor: `i${last}`, sortedBy: "id" };
      last = key.slice(base.length);
      onExamined(listed[at]?.id);
      const summary = summaries.get(listed[at]?.id ?? "");
      if (summary !== undefined) tasks.push(summary);
    }
  }
  return { tasks, cursor: null, sortedBy: "id" };
}
