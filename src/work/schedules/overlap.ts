/**
 * Finds a schedule's unfinished task, for `overlap: "skip"`.
 *
 * The IDs of a schedule's tasks sort by due time, followed by the triggered ones. The search starts at the schedule's
 * `unfinishedFrom`, so it normally reads one record. It reads a range rather than one stored ID, so that it also finds
 * the tasks of `overlap: "allow"`, and of a schedule that was deleted and created again.
 */

import type { CallOptions, Store } from "../../client/connection/store.ts";
import { hasCode } from "../../client/context/operation-context.ts";
import { namePrefix, textOfPart } from "../../client/kv/names.ts";
import { timeOfStamp } from "../../client/kv/ordered-ids.ts";
import { pagesFrom } from "../../client/kv/range-pages.ts";
import { prefixRange, rangeRequest } from "../../client/kv/requests.ts";
import type { KeyValue } from "../../shared/wire/kv.ts";
import { decodeRecord } from "../tasks/format/task/format.ts";
import { TaskKeys } from "../tasks/format/task/keys.ts";
import { positionOf, type RunPosition, type StoredSchedule } from "./stored-schedule.ts";

const PAGE_SIZE = 200;
/** What follows `<name>@` in a task's ID. Other IDs with that prefix belong to other schedules or to the application. */
const RUN = /^(?:(\d+(?:\.\d+)?)|now-([^@]+))$/;

export interface UnfinishedRun {
  readonly id: string;
  /** When the task was due or triggered, in Unix milliseconds. */
  readonly dueAt: number;
  /** Where the next search can start. */
  readonly position: RunPosition;
}

/** Returns the schedule's oldest unfinished task, or null. The result holds as long as the schedule is unchanged. */
export async function unfinishedRun(
  store: Store,
  name: string,
  stored: StoredSchedule,
  call?: CallOptions,
): Promise<UnfinishedRun | null> {
  const from = positionOf(stored);
  const found = await search(store, name, from, call);
  // The types differ if `put` has changed the schedule's task type since its last run.
  return found !== null || from.task === stored.task
    ? found
    : await search(store, name, { task: stored.task, at: 0 }, call);
}

async function search(
  store: Store,
  name: string,
  from: RunPosition,
  call?: CallOptions,
): Promise<UnfinishedRun | null> {
  const keys = new TaskKeys(namePrefix("task", from.task));
  const { key: prefix, rangeEnd } = prefixRange(keys.record(`${name}@`));
  const request = rangeRequest(`${prefix}${from.at}`, { rangeEnd, limit: PAGE_SIZE });
  for await (const { kvs } of pagesFrom(request, (page) => store.range(page, call))) {
    for (const kv of kvs) {
      const [suffix, at, trigger = ""] = RUN.exec(textOfPart(kv.key.slice(prefix.length))) ?? [];
      if (suffix !== undefined && isUnfinished(kv)) {
        const dueAt = at === undefined ? timeOfStamp(trigger) || 0 : Number(at);
        return { id: `${name}@${suffix}`, dueAt, position: { ...from, at: Number(at ?? from.at) } };
      }
    }
  }
  return null;
}

function isUnfinished({ key, value }: KeyValue): boolean {
  try {
    return decodeRecord(key, value).state === "open";
  } catch (error) {
    // A damaged record would never finish, and must not stop the schedule.
    if (hasCode(error, "MALFORMED")) return false;
    throw error;
  }
}
