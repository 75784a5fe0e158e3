/**
 * Injects damage into the files of a data directory.
 *
 * Damage that this kind of storage cannot detect is excluded, as documented in `docs/internals/storage.md`. One case is
 * damage to the last batch of the log, which looks like a torn write unless the process shut down cleanly. The other is
 * the loss of the newest log file together with every record of its existence.
 */
import type { SeededRandom } from "../../../server/consensus/random.ts";
import { lastBatchOffset } from "../../../server/persistence/last-batch.ts";
import type { VirtualDisk } from "../../virtual/disk.ts";

const SECTOR_BYTES = 512;
/** The probability of targeting the last batch of the log, when that is allowed. */
const TAIL_PROBABILITY = 0.5;

/**
 * Flips bits in one file. Returns a description of the damage, or null if there is nothing to damage.
 *
 * @param cleanShutdown whether the process shut down cleanly, in which case damage to the last batch is detectable too
 */
export function damageFile(
  disk: VirtualDisk,
  random: SeededRandom,
  bits: number,
  cleanShutdown: boolean,
): string | null {
  const candidates = damageable(disk, cleanShutdown);
  // Prefer the last batch, which a uniform choice would rarely hit. Damage there can be told from a torn write only by
  // the tail hint, which records the last batch known to be durable.
  const tail = candidates.find(({ lastBatchAt }) => lastBatchAt !== null && random.bernoulli(TAIL_PROBABILITY));
  const chosen = tail ?? candidates[random.below(Math.max(1, candidates.length))];
  if (chosen === undefined) return null;
  const count = Math.max(1, Math.floor(bits));
  const from = tail?.lastBatchAt ?? 0;
  const start = from + random.below(chosen.bytes - from);
  // Choose the flips in advance, because the file's cached content and its durable content must change in the same way.
  const flips = Array.from({ length: count }, () => ({
    at: Math.min(chosen.bytes - 1, start + random.below(64)),
    mask: 1 << random.below(8),
  }));
  disk.alter(chosen.path, (content) => {
    for (const { at, mask } of flips) content[at] = (content[at] ?? 0) ^ mask;
  });
  return `${count} bits of ${chosen.path} flip around ${start}`;
}

/**
 * Simulates a misdirected write: moves one sector of the log `bytes` further on and zeroes its original location.
 * Returns a description, or null if the log is too short. The last batch is excluded: it would look as if it had never
 * been written, and a vote that is lost undetectably can produce two leaders.
 */
export function misdirectWrite(disk: VirtualDisk, random: SeededRandom, bytes: number): string | null {
  const distance = Math.ceil(bytes / SECTOR_BYTES);
  const candidates = damageable(disk, false).filter(
    ({ path, bytes: size }) => path.endsWith(".log") && size >= (distance + 1) * SECTOR_BYTES,
  );
  const chosen = candidates[random.below(Math.max(1, candidates.length))];
  if (chosen === undefined) return null;
  const from = SECTOR_BYTES * random.below(Math.floor(chosen.bytes / SECTOR_BYTES) - distance);
  disk.alter(chosen.path, (content) => {
    content.copyWithin(from + distance * SECTOR_BYTES, from, from + SECTOR_BYTES);
    content.fill(0, from, from + SECTOR_BYTES);
  });
  return `a write to ${chosen.path} at ${from} landed ${distance * SECTOR_BYTES} bytes away`;
}

/**
 * Deletes one snapshot, or one log file other than the newest. Returns a description, or null if there is no such file.
 */
export function loseFile(disk: VirtualDisk, random: SeededRandom): string | null {
  const log = disk.files.filter((path) => path.endsWith(".log")).sort();
  const snapshots = disk.files.filter((path) => path.endsWith(".snap"));
  const candidates = [...log.slice(0, -1), ...snapshots];
  const path = candidates[random.below(Math.max(1, candidates.length))];
  if (path === undefined) return null;
  disk.lose(path);
  return `${path} is lost`;
}

interface Damageable {
  readonly path: string;
  /** The length of the file prefix that may be damaged. */
  readonly bytes: number;
  /** The offset of the log's last batch, or null if it is in another file or must not be damaged. */
  readonly lastBatchAt: number | null;
}

/** Lists the files that may be damaged. The log's last batch is excluded unless `includeLastBatch` is set. */
function damageable(disk: VirtualDisk, includeLastBatch: boolean): Damageable[] {
  const found: Damageable[] = [];
  const paths = [...disk.files].sort();
  const newest = paths.filter((path) => path.endsWith(".log") && usedBytes(disk.contentOf(path)) > 0).at(-1);
  for (const path of paths) {
    if (!path.endsWith(".log") && !path.endsWith(".snap")) continue;
    const content = disk.contentOf(path);
    const used = usedBytes(content);
    if (path !== newest) {
      if (used > 0) found.push({ path, bytes: used, lastBatchAt: null });
      continue;
    }
    const lastBatchAt = lastBatchOffset(content);
    if (includeLastBatch) found.push({ path, bytes: used, lastBatchAt: Math.min(lastBatchAt, used - 1) });
    else if (lastBatchAt > 0) found.push({ path, bytes: lastBatchAt, lastBatchAt: null });
  }
  return found;
}

/** Returns the length without the trailing zeros of a preallocated segment. */
function usedBytes(content: Uint8Array): number {
  let end = content.length;
  while (end > 0 && content[end - 1] === 0) end--;
  return end;
}
