import type { Disk } from "../../environment.ts";

/** Maximum size of one read call. */
const stepBytes = 4 * 1024 * 1024;

/**
 * Reads a whole file, up to `limit` bytes. Reads into `reuse` if that buffer is large enough.
 * @throws DiskError
 */
export async function readWhole(disk: Disk, path: string, limit: number, reuse?: Buffer): Promise<Buffer> {
  const file = await disk.open(path, "read");
  try {
    const size = Math.min(await file.size(), limit);
    const into = reuse !== undefined && reuse.length >= size ? reuse : Buffer.allocUnsafeSlow(size);
    let done = 0;
    while (done < size) {
      const read = await file.read(into.subarray(done, Math.min(size, done + stepBytes)), done);
      if (read === 0) break;
      done += read;
    }
    return into.subarray(0, done);
  } finally {
    await file.close();
  }
}
