/**
 * Recovery sets aside the files that it cannot use, because they may hold the last copy of acknowledged data.
 * `quorate repair` reads them, and only an operator deletes them.
 *
 * A file stays in its folder and gets a numbered suffix, so that nothing is overwritten: `0000000000000003.log.damaged-1`.
 */
import type { Disk, Logger } from "../../environment.ts";
import { isFull } from "./errors.ts";
import { maxSegmentFileBytes } from "./replay.ts";
import { readWhole } from "./whole-file.ts";

const SUFFIX = /\.damaged-\d+$/;

export function isSetAside(path: string): boolean {
  return SUFFIX.test(path);
}

export function originalName(name: string): string {
  return name.replace(SUFFIX, "");
}

interface Context {
  readonly disk: Disk;
  readonly logger: Logger;
}

/**
 * Renames a file by adding a `.damaged-N` suffix. If the disk is too full for the rename, logs a warning and leaves the
 * name unchanged.
 * @throws DiskError
 */
export async function setAside({ disk, logger }: Context, path: string): Promise<void> {
  const target = unusedPath(path, await earlierCopies(disk, path));
  try {
    await disk.rename(path, target);
  } catch (error) {
    if (!isFull(error)) throw error;
    return logger.warn({ path }, `the disk is full: the unusable file ${path} keeps its name`);
  }
  await disk.syncDirectory(folderOf(path));
  logger.warn({ path }, `set an unusable file aside as ${target}`);
}

/**
 * Sets aside a copy of a damaged segment whose intact part stays in use. Keeps no new copy if an identical one exists
 * or the disk is full.
 * @throws DiskError
 */
export async function setCopyAside({ disk, logger }: Context, path: string): Promise<void> {
  const content = await readWhole(disk, path, maxSegmentFileBytes);
  const copies = await earlierCopies(disk, path);
  for (const copy of copies) if (content.equals(await readWhole(disk, copy, maxSegmentFileBytes))) return;
  const target = unusedPath(path, copies);
  const temporary = `${folderOf(path)}/damaged.new`;
  await disk.remove(temporary);
  try {
    const file = await disk.open(temporary, "create");
    try {
      await file.writeAndSync([content], 0);
    } finally {
      await file.close();
    }
    await disk.rename(temporary, target);
  } catch (error) {
    await disk.remove(temporary);
    if (!isFull(error)) throw error;
    return logger.warn({ path }, `the disk is full: the damaged file ${path} stays whole, but has no copy`);
  }
  await disk.syncDirectory(folderOf(path));
  logger.warn({ path }, `set a copy of a damaged file aside as ${target}`);
}

async function earlierCopies(disk: Disk, path: string): Promise<string[]> {
  const folder = folderOf(path);
  const paths = (await disk.list(folder)).map((name) => `${folder}/${name}`);
  return paths.filter((other) => isSetAside(other) && originalName(other) === path);
}

function unusedPath(path: string, used: readonly string[]): string {
  let number = 1;
  while (used.includes(`${path}.damaged-${number}`)) number++;
  return `${path}.damaged-${number}`;
}

function folderOf(path: string): string {
  return path.slice(0, path.lastIndexOf("/"));
}
