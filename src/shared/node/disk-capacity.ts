/** How much a directory may hold on the disk where it is. */
import { readdir, stat, statfs } from "node:fs/promises";
import { dirname, join } from "node:path";

/** Bytes that are free for it, and those it has. It need not be there yet. Infinity where the system does not tell. */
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
