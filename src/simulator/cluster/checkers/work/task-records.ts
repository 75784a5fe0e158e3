/** Extracts the records of each task, from submission to completion, from the reference history. */
import type { ReferenceHistory } from "../../history.ts";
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

const RECORD = /^task\/([^/]+)\/\/t\/(.*)$/;

/** Returns the history of each task, keyed by `<type> <id>`. */
export function taskHistories(reference: ReferenceHistory): ReadonlyMap<string, TaskHistory> {
  const histories = new Map<string, TaskHistory & { readonly records: RecordPut[] }>();
  for (const put of putsUnder(reference, "task/")) {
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
    taskHistory.records.push({ ...put, state, token, run: result?.run ?? null });
  }
  return histories;
}
