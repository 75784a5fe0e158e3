/** Validates the arguments of a file set's methods. */

import { badValue, checkOptions, type Rule, type Spec, STRICT } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { byteStringOfText } from "../../shared/wire/byte-string.ts";
import { LOCK } from "../kv/lock-option.ts";
import { MAX_FILE_BYTES } from "./blocks.ts";
import type * as types from "./types.ts";

const MAX_PATH_BYTES = 1_024;

export const path: Rule = (value, call, name) => {
  const bytes = byteStringOfText(is.nonEmptyText(value, call, name) as string);
  if (bytes.length > MAX_PATH_BYTES) throw badValue(value, call, name, `give at most ${MAX_PATH_BYTES} bytes of UTF-8`);
  if (bytes.includes("\0") || bytes.split("/").some((segment) => ["", ".", ".."].includes(segment))) {
    throw badValue(
      value,
      call,
      name,
      'give a relative path such as "a/b.pdf", with no NUL and no empty, "." or ".." segment',
    );
  }
  return value;
};

const storage = is.objectWith(
  'a storage from "quorate/files", such as directory(path)',
  "name",
  "write",
  "read",
  "list",
  "delete",
);

export const FILES: Spec<types.FilesOptions> = {
  storage: (value, call, name) => (Array.isArray(value) ? is.arrayOf(storage, 1) : storage)(value, call, name),
  session: is.session,
};

// Unknown options are rejected, because ignoring a misspelled condition or grace period could lose data.
export const WRITE: Spec<types.FileWriteOptions> = { ...is.CALL, ...LOCK, ifRevision: is.revision, [STRICT]: true };
export const GC: Spec<types.FileGcOptions> = {
  ...is.CALL,
  graceMs: is.duration,
  dryRun: is.exactBoolean,
  inherited: is.exactBoolean,
  [STRICT]: true,
};

export const PUT: Spec<types.FilePutOptions> = {
  ...WRITE,
  size: is.integer(0, MAX_FILE_BYTES),
  onProgress: is.callback,
};
export const RENAME: Spec<types.FileRenameOptions> = { ...WRITE, overwrite: is.exactBoolean };
export const READ: Spec<types.FileReadOptions> = {
  ...is.CALL,
  start: is.integer(0),
  end: is.orInfinity(is.integer(0)),
};
export const WATCH: Spec<types.FileWatchOptions> = { ...is.SIGNAL, prefix: is.text, from: is.revision };
export const VERIFY: Spec<types.FileVerifyOptions> = {
  ...is.CALL,
  prefix: is.text,
  repair: is.exactBoolean,
  onProgress: is.callback,
};
export const LIST: Spec<types.FileListOptions> = {
  ...is.CALL,
  prefix: is.text,
  after: is.text,
  limit: is.orInfinity(is.integer(0)),
  pageSize: is.integer(1),
};

/**
 * Validates write options. `checkOptions` accepts a lock in place of the options and uses only its signal. That is
 * rejected here, because the write would appear to be fenced but would not be.
 */
export function checkWrite<T extends types.FileWriteOptions>(
  call: string,
  options: T | undefined,
  spec: NoInfer<Spec<T>>,
): T {
  if (typeof options === "object" && options !== null && ("fence" in options || "locks" in options)) {
    throw badValue(options, call, "options", "pass the lock as { lock }");
  }
  return checkOptions(call, options, spec);
}
