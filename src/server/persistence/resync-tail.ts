/**
 * Makes the recovered data durable at startup. A killed process can leave unsynced bytes in the page cache. The next
 * process reads them like any others, and could acknowledge data that a power failure would then lose.
 *
 * Batches are written one at a time, so only the last batch and directory entries can be unsynced. The batch is
 * rewritten rather than only synced, because a failed sync may leave its pages marked clean although they are not on
 * disk.
 */
import type { Disk } from "../../environment.ts";
import type { ReplayedSegment } from "./replay.ts";

/** @param directories the directories that recovery listed */
export async function resyncTail(
  disk: Disk,
  directories: readonly string[],
  newest: ReplayedSegment | undefined,
): Promise<void> {
  if (newest !== undefined) {
    const file = await disk.open(newest.path, "write");
    try {
      const batch = new Uint8Array(newest.end - newest.lastBatch);
      for (let at = 0; at < batch.length;) {
        const read = await file.read(batch.subarray(at), newest.lastBatch + at);
        if (read === 0) break;
        at += read;
      }
      await file.writeAndSync([batch], newest.lastBatch);
    } finally {
      await file.close();
    }
  }
  for (const directory of directories) await disk.syncDirectory(directory);
}
