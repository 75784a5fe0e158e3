import type { SeededRandom } from "../../server/consensus/random.ts";
import type { DiskLatency, Step } from "./disk-call.ts";
import type { Inode } from "./inode.ts";
import type { VirtualProcess } from "./process.ts";

export type DirectWriteEvent = "direct write" | "short direct write" | "failed direct write";

/** The direct IO settings of a simulated disk. */
export interface DirectIo {
  /** The size of the direct writer's buffer in bytes. It must be a multiple of the block size. */
  readonly bufferBytes: number;
  /** The device's block size in bytes. If it exceeds 4 KiB, most direct writes are misaligned and fail with EINVAL. */
  readonly alignmentBytes: number;
  /** The probability that a write stops early although there is space. */
  readonly shortWriteChance: number;
  readonly onEvent: (event: DirectWriteEvent) => void;
}

/** The part of the disk that a `VirtualFile` depends on. */
export interface FileDisk {
  readonly latency: DiskLatency;
  readonly directIo: DirectIo | null;
  readonly random: SeededRandom;
  readonly misdirects: (path: string, offset: number) => number;
  run<T>(process: VirtualProcess, path: string, first: Step<T>): Promise<T>;
  run<T>(process: VirtualProcess, path: string, first: Step<unknown>, last: Step<T>): Promise<T>;
  /** Returns how many of the `growth` additional bytes fit on the disk. */
  allowedGrowth(inode: Inode, growth: number): number;
  /** Updates the disk usage after a file's size changed by `growth` bytes, which may be negative. */
  resized(inode: Inode, growth: number): void;
}
