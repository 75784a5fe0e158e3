/**
 * Creates a data directory in stages, so that an interrupted command never leaves a partial one that a member would
 * open.
 */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import type { Disk } from "../../environment.ts";
import { isMissing } from "../../server/persistence/errors.ts";
import { identityName } from "../../server/persistence/identity.ts";
import {
  isIgnoredName,
  lockDirectory,
  logName,
  snapshotsName,
  stagingName,
} from "../../server/persistence/open-storage.ts";
import { tailName } from "../../server/persistence/tail.ts";
import { oneLine, usageError } from "../failure.ts";

export interface Target {
  readonly directory: string;
  /** The flag that specified the directory, for error messages. */
  readonly flag: string;
}

export async function requireEmpty(disk: Disk, { directory, flag }: Target): Promise<void> {
  const names = await disk.list(directory).catch((error: unknown): string[] => {
    if (isMissing(error)) return [];
    throw usageError(`${flag}: ${oneLine(error)}`);
  });
  const found = names.find((name) => !isIgnoredName(name) && name !== stagingName);
  if (found !== undefined)
    throw usageError(
      `${flag} ${directory} is not empty (it contains ${found}): move it aside, or choose another directory`,
    );
}

/**
 * Calls `write` with a staging directory, then moves the files into the target directory. The staging directory is
 * inside the target, because the target may be a mount point, which cannot be renamed. Until the identity file is in
 * place, a member refuses to start there.
 */
export async function populate<T>(disk: Disk, target: Target, write: (staging: string) => Promise<T>): Promise<T> {
  const { directory } = target;
  const staging = join(directory, stagingName);
  const clear = (): Promise<void> => rm(staging, { recursive: true, force: true });
  const lock = await lockDirectory(disk, directory);
  try {
    await requireEmpty(disk, target);
    await clear();
    const result = await write(staging);
    for (const name of [snapshotsName, logName, tailName, identityName]) {
      await disk.rename(join(staging, name), join(directory, name));
      await disk.syncDirectory(directory);
    }
    await clear();
    return result;
  } finally {
    await lock.release();
  }
}
