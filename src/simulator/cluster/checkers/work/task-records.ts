/** Extracts the records of each task, from submission to completion, from the reference history. */
import type { ReferenceHistory } from "../../history.ts";
import { type KeyLifetime, lifetimesUnder } from "../../recipes/key-lifetimes.ts";
import { type Put, putsUnder } from "./library-writes.ts";

/** The successive versions of a task's record. */
export interface TaskHistory {
  readonly type: string;
  readonly id: string;
  readonly records: readonly RecordPut[];
}

export interface RecordPut extends Put {
  readonly state: string;
  /** The message ID of an open task. The stored record calls it `token`. */
  readonly token: string;
  /** The index of the run that produced the result, or null if there is no result. */
  readonly run: number | null;
}

/** A task whose record was deleted. No run is long enough for a record to expire. */
export interface PurgedTask extends Pick<TaskHistory, "type" | "id"> {
  readonly messageIds: readonly string[];
  readonly wasOpen: boolean;
  readonly deleted: NonNullable<KeyLifetime["deleted"]>;
}

const RECORD = /^task\/([^/]+)\/\/t\/(.*)$/;
const DEBOUNCE_MARKER = /^task\/[^/]+\/\/debounce\//;

/** Returns the history of each task, keyed by `<type> <id>`. */
export function taskHistories(reference: ReferenceHistory): ReadonlyMap<string, TaskHistory> {
  const histories = new Map<string, TaskHistory & { readonly records: RecordPut[] }>();
  const puts = putsUnder(reference, "task/");
  const debouncedAt = new Set(puts.filter(({ key }) => DEBOUNCE_MARKER.test(key)).map(({ revision }) => revision));
  for (const put of puts) {
    const [, type = "", part = ""] = RECORD.exec(put.key) ?? [];
    if (type === "") continue;
    const id = decodeURIComponent(part);
    const {
      state,
      token = "",
      result,
    } = JSON.parse(put.value) as {
      readonly state: string;
      readonly token?: string;
      readonly result?: { readonly run?: number };
    };
    const taskHistory = histories.get(`${type} ${id}`) ?? { type, id, records: [] };
    histories.set(`${type} ${id}`, taskHistory);
    // Skip the record of a postponed task: its message moved, but its state is unchanged.
    if (state === "open" && token !== "" && taskHistory.records.at(-1)?.token === token) continue;
    const record = { ...put, state, token, run: result?.run ?? null };
    const [first, second] = taskHistory.records;
    // A debounced submission replaces the message of an open task, which keeps its time of creation.
    if (state === "open" && first !== undefined && second === undefined && debouncedAt.has(put.revision)) {
      taskHistory.records[0] = { ...record, revision: first.revision, timestamp: first.timestamp };
    } else taskHistory.records.push(record);
  }
  return histories;
}

export function purgedTasks(reference: ReferenceHistory): PurgedTask[] {
  const histories = taskHistories(reference);
  return lifetimesUnder(reference, "task/").flatMap(({ key, deleted }) => {
    const [, type = "", part = ""] = RECORD.exec(key) ?? [];
    if (type === "" || deleted === null) return [];
    const id = decodeURIComponent(part);
    const records = histories.get(`${type} ${id}`)?.records ?? [];
    const messageIds = records.flatMap(({ token }) => token || []);
    return [{ type, id, messageIds, wasOpen: records.at(-1)?.state === "open", deleted }];
  });
}
