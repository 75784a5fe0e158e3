/** Warnings that depend on the kinds of keys in a backup or its target. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import type { Store } from "../../client/connection/store.ts";
import { Kv } from "../../client/kv/kv.ts";
import { GrpcStatus } from "../../errors.ts";
import { callError } from "../failure.ts";
import { type Admin, nullOn } from "./admin.ts";
import type { SavedKey } from "./format.ts";
import { isFileEntry } from "./key-layouts.ts";
import { FILES_NAME } from "./staging.ts";

type Keys = AsyncIterable<SavedKey> | Iterable<SavedKey>;

const WORK_PREFIXES = ["queue/", "saga/", "schedule/", "task/", "tcc/", "topic/"];

export const MERGE_RISK =
  "--merge keeps the target's old messages and task records, so finished and cancelled tasks can run again";

export const FILES_STAY: string =
  "a backup has the metadata of files, but not their contents, which stay in their storage (with start(), DATA_DIR/files by default): " +
  "keep using that storage, or copy it to the new DATA_DIR/files";

/** Passes the keys through, and calls `notice` at the first one that describes a file. */
export async function* noticingFiles(keys: Keys, notice: () => unknown): AsyncGenerator<SavedKey, void, undefined> {
  let hasNoticed = false;
  for await (const saved of keys) {
    if (!hasNoticed && isFileEntry(saved)) {
      hasNoticed = true;
      notice();
    }
    yield saved;
  }
}

/**
 * Reports that a finished backup lacks the contents of its files.
 * @throws QuorateError if the data directory holds them, because they would be lost together with it
 */
export function filesLeftOut(dataDir: string | null, warn: Admin["warn"]): void {
  const folder = dataDir === null ? null : join(dataDir, FILES_NAME);
  if (folder === null || !existsSync(folder)) return warn(FILES_STAY);
  throw callError(
    `the keys are saved, but not the contents of files in ${folder}: copy that folder after each backup, and pass --without-files`,
  );
}

/** Warns if the target of a merge has work. The backup may have none, because its source has since finished it all. */
export async function warnOfExistingWork(target: Store, warn: Admin["warn"]): Promise<void> {
  const counts = await Promise.all(
    WORK_PREFIXES.map((prefix) => nullOn(Kv.on(target).count({ prefix }), GrpcStatus.permissionDenied)),
  );
  const found = WORK_PREFIXES.filter((_, at) => (counts[at] ?? 0) > 0);
  if (found.length === 0) return;
  warn(
    `the target has keys under ${found.join(", ")}. ${MERGE_RISK}. ` +
      "Unless those keys are unrelated to the backup, or come from an interrupted restore of the same file, start no worker here, and restore into an empty target",
  );
}
