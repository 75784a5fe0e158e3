/**
 * Limits how long a starting member waits for disk space or for missing files. A member cannot lead or serve reads
 * before its first write.
 */
import type { Clock, Scheduled } from "../../../environment.ts";
import { diskFull, wrongDirectory } from "../../persistence/errors.ts";

/**
 * How long the disk may stay unusable. This gives the member time to delete the files that it keeps only as an
 * optimization.
 */
const GRACE_MS = 5_000;
const POLL_MS = 250;

interface StartingDisk {
  readonly clock: Clock;
  readonly dataDir: string;
  readonly isFull: () => boolean;
  readonly missingPath?: () => string | null;
}

/** @throws QuorateError DISK_FULL or DATA_DIR if `work` is still pending after the disk has been unusable for `GRACE_MS` */
export async function unlessDiskStaysUnusable<T>(
  work: Promise<T>,
  { clock, dataDir, isFull, missingPath }: StartingDisk,
): Promise<T> {
  const expired = Promise.withResolvers<never>();
  let timer: Scheduled;
  let unusableForMs = 0;
  const poll = (): void => {
    const missing = missingPath?.() ?? null;
    unusableForMs = isFull() || missing !== null ? unusableForMs + POLL_MS : 0;
    if (unusableForMs < GRACE_MS) timer = clock.after(POLL_MS, poll);
    else if (missing !== null)
      expired.reject(
        wrongDirectory(
          `cannot start: ${missing} was deleted, moved or replaced; check that no other program changes ${dataDir}, and that its file system has stable inode numbers`,
        ),
      );
    else expired.reject(diskFull(`cannot start: the disk of ${dataDir} is full; free some space and try again`));
  };
  timer = clock.after(POLL_MS, poll);
  try {
    return await Promise.race([work, expired.promise]);
  } finally {
    timer.cancel();
  }
}
