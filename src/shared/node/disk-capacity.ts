/** Measures the disk space available to a directory. */
import { readdir, stat, statfs } from "node:fs/promises";
import { dirname, join } from "node:path";

/**
 * Returns the free bytes of the file system plus the bytes that the directory already uses. The directory need not
 * exist. Returns Infinity if the free space is unknown.
 */
export async function diskCapacity(directory: string): Promise<number> {
  return (await freeBytes(directory)) + (await usedBytes(directory));
}

async function freeBytes(path: string): Promise<number> {
  try {
    const { blocks, bavail, bsize } = await statfs(path);
    return blocks > 0 ? bavail * bsize : Number.POSITIVE_INFINITY;
  } catch {
    const parent = dirname(path);
    return parent === path ? Number.POSITIVE_INFINITY : await freeBytes(parent);
  }
}

async function usedBytes(directory: string): Promise<number> {
  let sum = 0;
  for (const name of await readdir(directory, { recursive: true }).catch(() => [])) {
    const entry = await stat(join(directory, name)).catch(() => null);
    if (entry?.isFile() === true) sum += entry.size;
  }
  return sum;
}
