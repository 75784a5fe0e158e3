/** What the one history says of tasks: their records from the submit to the end. */
import type { ReferenceHistory } from "../../history.ts";
import { type Put, putsUnder } from "./library-writes.ts";

/** A task's record, each time that it was put. */
export interface TaskHistory {
  readonly type: string;
  readonly id: string;
  readonly records: readonly RecordPut[];
}

export interface RecordPut extends Put {
  readonly state: string;
  /** The message's name, of one that is open. */
  readonly token: string;
  /** The attempt whose result it is; null: there is no result. */
  readonly run: number | null;
}

const RECORD = /^task\/([^/]+)\/\/t\/(.*)$/;

/** By `<type> <id>`. */
export function taskHistories(truth: ReferenceHistory): ReadonlyMap<string, TaskHistory> {
  const histories = new Map<string, TaskHistory & { readonly records: RecordPut[] }>();
  for (const put of putsUnder(truth, "task/")) {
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
    // Put off: it is the same task, whose message is elsewhere.
    if (state === "open" && token !== "" && taskHistory.records.at(-1)?.token === token) continue;
    taskHistory.records.push({ ...put, state, token, run: result?.run ?? null });
  }
  return histories;
}
