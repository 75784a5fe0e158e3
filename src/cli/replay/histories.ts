/** Reads histories from the cluster and from files. */
import type { Quorate } from "../../api/quorate.ts";
import { readTextFile } from "../../shared/node/text-reader.ts";
import { checkHistory, exportHistory, type TaskHistory } from "../../work/hosting.ts";
import { oneLine, usageError } from "../failure.ts";

/** Below the longest string of V8, and above the limits of a task. */
const MAX_FILE_BYTES = 500 << 20;

export function historyOf(q: Quorate, type: string, id: string): Promise<TaskHistory> {
  return exportHistory(q.tasks.type(type), id);
}

/** @throws QuorateError `USAGE`, `INVALID_ARGUMENT` */
export function historyInFile(path: string): TaskHistory {
  let parsed: unknown;
  try {
    parsed = JSON.parse(readTextFile(path, { maxBytes: MAX_FILE_BYTES }));
  } catch (error) {
    throw usageError(`${path} cannot be read as JSON (${oneLine(error)}): give the output of one quorate task export`);
  }
  return checkHistory(parsed, path);
}
