/**
 * Limits how long a starting member waits for disk space. A member cannot lead or serve reads before its first write.
 */
import type { Clock, Scheduled } from "../../environment.ts";
import { diskFull } from "../persistence/errors.ts";

/**
 * How long the disk may stay full. This gives the member time to delete the files that it keeps only as an
 * optimization.
 */
const GRACE_MS = 5_000;
const POLL_MS = 250;

/** @throws QuorateError DISK_FULL if `work` is still pending after the disk has been full for `GRACE_MS` */
export async function unlessDiskStaysFull<T>(
  work: Promise<T>,
  { clock, dataDir, isFull }: { readonly clock: Clock; readonly dataDir: string; readonly isFull: () => boolean },
): Promise<T> {
  const expired = Promise.withResolvers<never>();
  let timer: Scheduled;
  let fullForMs = 0;
  const poll = (): void => {
    fullForMs = isFull() ? fullForMs + POLL_MS : 0;
    if (fullForMs < GRACE_MS) timer = clock.after(POLL_MS, poll);
    else expired.reject(diskFull(`cannot start: the disk of ${dataDir} is full; free some space and try again`));
  };
  timer = clock.after(POLL_MS, poll);
  try {
    return await Promise.race([work, expired.promise]);
  } finally {
    timer.cancel();
  }
}
