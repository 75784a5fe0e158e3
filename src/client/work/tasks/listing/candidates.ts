/**
 * Finds the tasks that may be in a state, in ID order, without reading all the others.
 *
 * Records are in ID order, but do not tell waiting, running and blocked tasks apart. Messages and claims do, but must
 * all be read before they can be sorted by ID. Which is cheaper depends on the prefix, on where the tasks are and on
 * when the caller stops. So the records are read first, and only until that has cost as much as reading the messages
 * would. The total is at most about twice the cheaper of the two.
 */

import type { ByteString, KeyValue } from "../../../../shared/wire/kv.ts";
import { textOfPart } from "../../../kv/names.ts";
import { prefixEnd, prefixRange } from "../../../kv/requests.ts";
import { decodeRecord } from "../state/format.ts";
import type { TaskTypeContext } from "../store/type-context.ts";
import { type NextRead, scanRange } from "./record-scan.ts";
import { countSources, type ListedTask, type Selection, type Source, sourcesOf, stateOf } from "./sources.ts";

type Batches = AsyncGenerator<readonly ListedTask[], void, undefined>;

/** Limits concurrent requests, because finding the task of a claim or of a large message takes one. */
const LOOKUPS = 50;

/** Yields batches of tasks. Tasks that are submitted meanwhile are left out, so that the iteration ends. */
export async function* candidates(
  typeContext: TaskTypeContext,
  selection: Selection,
  idPrefix: ByteString,
  nextRead: NextRead,
): Batches {
  const { store, keys } = typeContext;
  const state = stateOf(selection);
  const isOpen = state === "blocked" || state === "waiting" || state === "running";
  const sources = isOpen ? sourcesOf(typeContext, selection, "", nextRead) : [];
  const unsorted = sources.filter(({ keyedBy }) => keyedBy === "message");
  let budget = isOpen
    ? await countSources(typeContext, unsorted, Number.POSITIVE_INFINITY, nextRead())
    : Number.POSITIVE_INFINITY;
  /** The encoded ID of the last record that was read. */
  let last = "";
  let startRevision: number | undefined;
  if (budget > 0) {
    const range = prefixRange(`${keys.records}${idPrefix}`);
    for await (const { kvs, revision } of scanRange(store, range, { state: isOpen ? "open" : state }, nextRead)) {
      startRevision ??= revision;
      yield createdBy(kvs, startRevision).map(({ key, value }) => ({
        id: textOfPart(key.slice(keys.records.length)),
        record: decodeRecord(key, value),
      }));
      last = kvs.at(-1)?.key.slice(keys.records.length) ?? last;
      budget -= kvs.length;
      if (budget <= 0) break;
    }
    if (budget > 0) return;
  }
  const ids = (await idsIn(typeContext, unsorted, nextRead)).filter((id) => id > last && id.startsWith(idPrefix));
  const index = sources.find(({ keyedBy }) => keyedBy === "task")?.prefix;
  if (index !== undefined) {
    const key = last === "" ? `${index}${idPrefix}` : `${index}${last}\0`;
    const range = { key, rangeEnd: prefixEnd(`${index}${idPrefix}`) };
    for await (const { kvs, revision } of scanRange(store, range, { keysOnly: true }, nextRead)) {
      startRevision ??= revision;
      const indexed = createdBy(kvs, startRevision).map((kv) => kv.key.slice(index.length));
      const end = ids.findIndex((id) => id > (indexed.at(-1) ?? ""));
      yield inOrder([...indexed, ...ids.splice(0, end < 0 ? ids.length : end)]);
    }
  }
  yield inOrder(ids);
}

function createdBy(kvs: readonly KeyValue[], revision: number): readonly KeyValue[] {
  return kvs.filter(({ createRevision }) => createRevision <= revision);
}

/** Sorts encoded IDs as the store does. A message that moved between two reads is seen twice. */
function inOrder(encodedIds: readonly ByteString[]): readonly ListedTask[] {
  return [...new Set(encodedIds)].sort().map((id) => ({ id: textOfPart(id) }));
}

/** Returns the encoded IDs of all tasks in the sources, sorted. */
async function idsIn({ store }: TaskTypeContext, sources: readonly Source[], nextRead: NextRead): Promise<string[]> {
  const ids: ByteString[] = [];
  for (const { range, keysOnly, taskOf } of sources) {
    for await (const { kvs } of scanRange(store, range, { keysOnly }, nextRead)) {
      for (let at = 0; at < kvs.length; at += LOOKUPS) {
        const tasks = await Promise.all(kvs.slice(at, at + LOOKUPS).map(async (kv) => await taskOf(kv)));
        for (const task of tasks) if (task !== null) ids.push(encodeURIComponent(task.id));
      }
    }
  }
  return ids.sort();
}
