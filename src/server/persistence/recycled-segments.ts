/**
 * Keeps released segments, which a busy log overwrites instead of creating new ones. Their blocks are already
 * allocated, so they need neither zero-filling nor a metadata update per write. Old records fail verification under the
 * new header's seed.
 *
 * The files use only space that the log already occupied. They are deleted when the write rate drops, the disk is full
 * or the member stops.
 */
import type { Clock, Disk, Scheduled } from "../../environment.ts";
import { isFull } from "./errors.ts";
import type { HeldFileDisk } from "./held-files.ts";
import type { PreallocatedSegment } from "./preallocator.ts";

const PREFIX = "recycled-";
/** Roughly the number of segments in the longest log between two snapshots. */
const MAX_SEGMENTS = 16;

/** The log is busy while it fills a segment every `busyMs` with batches that average at least `batchBytes`. */
export interface ReusePolicy {
  readonly batchBytes: number;
  readonly busyMs: number;
}

/**
 * With batches below 64 KiB there is time to zero-fill a spare segment, so released segments are deleted immediately.
 */
export const defaultReusePolicy: ReusePolicy = { batchBytes: 64 * 1024, busyMs: 30_000 };

interface Context {
  readonly disk: HeldFileDisk;
  readonly clock: Clock;
  readonly directory: string;
  readonly segmentBytes: number;
  readonly segmentReuse: ReusePolicy;
}

type Released = Pick<PreallocatedSegment, "path" | "bytes">;

/** Deletes the recycled segment files that a crash has left in the log's directory. */
export async function removeRecycled(disk: Disk, directory: string): Promise<void> {
  for (const name of await disk.list(directory)) if (name.startsWith(PREFIX)) await disk.remove(`${directory}/${name}`);
}

export class RecycledSegments {
  readonly #context: Context;
  readonly #failed: (error: unknown) => void;
  readonly #files: Released[] = [];
  #lastFilledAt = Number.NEGATIVE_INFINITY;
  /** Timer that deletes the files once the log is no longer busy. Null if the log is not busy. */
  #expiry: Scheduled | null = null;
  #removing: Promise<void> = Promise.resolve();

  constructor(context: Context, failed: (error: unknown) => void) {
    this.#context = context;
    this.#failed = failed;
  }

  get bytes(): number {
    return this.#files.reduce((sum, { bytes }) => sum + bytes, 0);
  }

  /**
   * Records that the log has filled a segment. If this happened fast enough and with large enough batches
   * (`ReusePolicy`), the log counts as busy for the next `busyMs`.
   */
  filled(averageBatchBytes: number): void {
    const { clock, segmentReuse } = this.#context;
    if (averageBatchBytes < segmentReuse.batchBytes) return;
    if (clock.now() - this.#lastFilledAt < segmentReuse.busyMs) {
      this.#expiry?.cancel();
      this.#expiry = clock.after(segmentReuse.busyMs, () => void this.clear());
    }
    this.#lastFilledAt = clock.now();
  }

  /**
   * Keeps a released segment for reuse if the log is busy, the limit of `MAX_SEGMENTS` is not reached, and the file can
   * be renamed. If this returns false, the caller must delete the segment.
   */
  async keep(segment: Released & { readonly sequence: number }): Promise<boolean> {
    const { disk, directory, segmentBytes } = this.#context;
    if (this.#expiry === null || this.bytes >= MAX_SEGMENTS * segmentBytes) return false;
    const path = `${directory}/${PREFIX}${segment.sequence}`;
    try {
      if (!(await disk.tryRename(segment.path, path))) return false;
    } catch (error) {
      if (isFull(error)) return false;
      throw error;
    }
    // Make the rename durable before the file is reused. After a crash, a new header under the old name would look like
    // corruption.
    await disk.syncDirectory(directory);
    this.#files.push({ path, bytes: segment.bytes });
    if (this.#expiry === null) await this.clear();
    return true;
  }

  async take(): Promise<PreallocatedSegment | null> {
    const next = this.#files.shift();
    if (next === undefined) return null;
    const file = await this.#context.disk.tryOpen(next.path, "write");
    if (file !== null) return { ...next, file };
    await this.#context.disk.remove(next.path);
    return null;
  }

  /** Deletes the files, and keeps no more until the log fills another segment. Never rejects. */
  clear(): Promise<void> {
    this.#expiry?.cancel();
    this.#expiry = null;
    for (const { path } of this.#files.splice(0)) {
      this.#removing = this.#removing.then(() => this.#context.disk.remove(path)).catch(this.#failed);
    }
    return this.#removing;
  }
}
