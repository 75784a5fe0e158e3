/**
 * Finds the tasks that may be in a state, in ID order, without reading all the others.
 *
 * Records are in ID order, but do not tell waiting, running and blocked tasks apart. Messages and claims do, but must
 * all be read before they can be sorted by ID. Which is cheaper depends on the prefix, on where the tasks are and on
 * when the caller stops. So the records are read first, and only until that has cost as much as reading the messages
 * would. The total is at most about twice the cheaper of the two.
 *
 * A record never moves, but a message can move into a range that was already read. So the messages are read at one
 * revision. If that is compacted meanwhile, the scan returns to the records.
 *
 * A search by labels reads only one index.
 *
 * Failed and cancelled tasks have an index, which lacks those that the first release finished. So the records between its
 * entries are read too, unless the store confirms that none of them is in that state.
 */

import { hasCode } from "../../../../client/context/operation-context.ts";
import type { KeyRange } from "../../../../client/kv/list-and-watch.ts";
import { textOfPart } from "../../../../client/kv/names.ts";
import { prefixEnd, rangeRequest } from "../../../../client/kv/requests.ts";
import type { NextRead } from "../../../../client/kv/value-scan.ts";
import type { ByteString, KeyValue } from "../../../../shared/wire/kv.ts";
import { batchesOf } from "../../../storage/bulk.ts";
import { decodeRecord } from "../../format/task/format.ts";
import type { FinishedRecord } from "../../format/task/record.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import { isUnfinished, type Search, selectionOf } from "./filter.ts";
import { labelSource } from "./label-index.ts";
import { hasNoneIn, scanRange } from "./record-scan.ts";
import { countSources, type ListedTask, type Source, sourcesOf, stateOf } from "./sources.ts";

type Batches = AsyncGenerator<readonly ListedTask[], void, undefined>;

/** Limits concurrent requests, because finding the task of a claim or of a large message takes one. */
const LOOKUPS = 50;
/** If one of the gaps between index entries cannot be skipped, the records in this many are read. */
const GAPS_PER_TEST = 32;

/** Yields batches of tasks. Tasks that are submitted meanwhile are left out, so that the iteration ends. */
export async function* candidates(typeContext: TaskTypeContext, search: Search, nextRead: NextRead): Batches {
  const { store, keys } = typeContext;
  const [selection, idPrefix] = [selectionOf(search), encodeURIComponent(search.prefix)];
  const state = search.states.every(isUnfinished)
    ? "open"
    : (stateOf(selection) as FinishedRecord["state"] | undefined);
  const sources = state === "open" && selection !== undefined ? sourcesOf(typeContext, selection, "", nextRead) : [];
  const unsorted = sources.filter(({ keyedBy }) => keyedBy === "message");
  /** The encoded ID up to which the tasks were yielded. */
  let last = "";
  let startRevision: number | undefined;
  const restOf = (prefix: ByteString): KeyRange => ({
    key: last === "" ? prefix + idPrefix : `${prefix}${last}\0`,
    rangeEnd: prefixEnd(prefix + idPrefix),
  });

  /** Returns whether it has reached the end. */
  async function* fromRecords(
    budget: number,
    range = restOf(keys.records),
  ): AsyncGenerator<readonly ListedTask[], boolean, undefined> {
    if (budget <= 0) return false;
    for await (const { kvs, revision } of scanRange(store, range, { state }, nextRead)) {
      startRevision ??= revision;
      yield createdBy(kvs, startRevision).map(({ key, value }) => ({
        id: textOfPart(key.slice(keys.records.length)),
        record: decodeRecord(key, value),
      }));
      last = kvs.at(-1)?.key.slice(keys.records.length) ?? last;
      budget -= kvs.length;
      if (budget <= 0) return false;
    }
    return true;
  }

  /** Stops at the last entry of the index. */
  async function* fromIndex(indexed: "failed" | "cancelled"): Batches {
    const index = keys.histories(indexed);
    for await (const page of scanRange(store, restOf(index), { keysOnly: true }, nextRead)) {
      startRevision ??= page.revision;
      const ids = createdBy(page.kvs, startRevision).map(({ key }) => key.slice(index.length));
      for (const batch of batchesOf(ids, GAPS_PER_TEST)) {
        const records = batch.map((id) => keys.records + id);
        const { key } = restOf(keys.records);
        const gaps = records.map((rangeEnd, at) => ({ key: at === 0 ? key : `${records[at - 1]}\0`, rangeEnd }));
        if (await hasNoneIn(store, gaps, indexed, nextRead)) yield inOrder(batch);
        else yield* fromRecords(Number.POSITIVE_INFINITY, { key, rangeEnd: `${records.at(-1)}\0` });
        last = batch.at(-1) ?? last;
      }
    }
  }

  async function* fromMessages(): Batches {
    const canMove = unsorted.length > 0 && selection !== "running";
    const revision = canMove ? (await store.range(rangeRequest(keys.records), nextRead())).header.revision : 0;
    const ids = (await idsIn(typeContext, unsorted, revision, nextRead)).filter(
      (id) => id > last && id.startsWith(idPrefix),
    );
    const index = sources.find(({ keyedBy }) => keyedBy === "task")?.prefix;
    if (index !== undefined) {
      for await (const page of scanRange(store, restOf(index), { keysOnly: true, revision }, nextRead)) {
        startRevision ??= page.revision;
        const indexed = createdBy(page.kvs, startRevision).map((kv) => kv.key.slice(index.length));
        last = indexed.at(-1) ?? last;
        const end = ids.findIndex((id) => id > last);
        yield inOrder([...indexed, ...ids.splice(0, end < 0 ? ids.length : end)]);
      }
    }
    yield inOrder(ids);
  }

  const labelled = await labelSource(typeContext, search, nextRead);
  if (labelled !== undefined) {
    for await (const page of scanRange(store, labelled.range, { keysOnly: labelled.keysOnly }, nextRead)) {
      startRevision ??= page.revision;
      const listed = await Promise.all(createdBy(page.kvs, startRevision).map(async (kv) => await labelled.taskOf(kv)));
      yield listed.filter((task) => task !== null);
    }
    return;
  }
  const all = Number.POSITIVE_INFINITY;
  if (state === "failed" || state === "cancelled") yield* fromIndex(state);
  if (yield* fromRecords(sources.length === 0 ? all : await countSources(typeContext, unsorted, all, nextRead())))
    return;
  try {
    yield* fromMessages();
  } catch (error) {
    if (!hasCode(error, "COMPACTED", "FUTURE_REVISION")) throw error;
    yield* fromRecords(all);
  }
}

function createdBy(kvs: readonly KeyValue[], revision: number): readonly KeyValue[] {
  return kvs.filter(({ createRevision }) => createRevision <= revision);
}

/** Sorts encoded IDs as the store does. A task can be in several sources. */
function inOrder(encodedIds: readonly ByteString[]): readonly ListedTask[] {
  return [...new Set(encodedIds)].sort().map((id) => ({ id: textOfPart(id) }));
}

/** Returns the encoded IDs of all tasks in the sources, sorted. */
async function idsIn(
  { store }: TaskTypeContext,
  sources: readonly Source[],
  revision: number,
  nextRead: NextRead,
): Promise<string[]> {
  const ids: ByteString[] = [];
  for (const { range, keysOnly, taskOf } of sources) {
    for await (const { kvs } of scanRange(store, range, { keysOnly, revision }, nextRead)) {
      for (let at = 0; at < kvs.length; at += LOOKUPS) {
        const tasks = await Promise.all(kvs.slice(at, at + LOOKUPS).map(async (kv) => await taskOf(kv)));
        for (const task of tasks) if (task !== null) ids.push(encodeURIComponent(task.id));
      }
    }
  }
  return ids.sort();
}
