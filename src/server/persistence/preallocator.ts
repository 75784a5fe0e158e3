/**
 * Preallocates the next log segment (the spare) as a zero-filled file, so that appends change no metadata and a sync
 * needs only one disk write. The spare also reserves space that can still be written when the disk is full.
 */
import type { Clock, Disk, DiskFile, Scheduled } from "../../environment.ts";
import { append } from "./append.ts";
import { isCanceled, isFull } from "./errors.ts";
import { HeldFileError } from "./held-files.ts";

/**
 * The spare is zeroed in small synced steps with pauses, so that it delays the log's own syncs only briefly and rarely.
 */
const stepBytes = 256 * 1024;
/**
 * Pause between steps, which limits the rate to 16 MB/s. If the spare is late, the log grows its current file, which is
 * slower but does not block.
 */
const pauseMs = 16;
/**
 * Longer pause, used while preallocation is ahead of schedule, to reduce the load on a disk shared by several members.
 */
const longPauseMs = 256;
/** Preallocation aims to finish by the time this fraction of the active segment is used. */
const readyAtUsage = 0.5;
const zeros = new Uint8Array(stepBytes);
export const retryMs = 1000;

const spareName = "spare";
const unfinishedName = "spare.new";
/** An existing spare file outside this size range is invalid and is deleted. */
const minSpareBytes = 4096;
const maxSpareBytes = 256 * 1024 * 1024;

export interface PreallocatorEvents {
  /** Called with true if there is no space for the next segment, and with false when preallocation succeeds. */
  full(isFull: boolean): void;
  failed(error: unknown): void;
}

/** Returns the fraction of the active segment that is used, from 0 to 1. */
export type SegmentUsage = () => number;

/** A fully preallocated segment. Its file still has the temporary name `path`. */
export interface PreallocatedSegment {
  readonly file: DiskFile;
  readonly path: string;
  readonly bytes: number;
}

export class Preallocator {
  readonly #disk: Disk;
  readonly #clock: Clock;
  readonly #directory: string;
  readonly #usage: SegmentUsage;
  readonly #events: PreallocatorEvents;
  #ready: PreallocatedSegment | null = null;
  #working: Promise<void> | null = null;
  #retry: Scheduled | null = null;
  #closed = false;
  #endPause: (() => void) | null = null;

  constructor(disk: Disk, clock: Clock, directory: string, usage: SegmentUsage, events: PreallocatorEvents) {
    this.#disk = disk;
    this.#clock = clock;
    this.#directory = directory;
    this.#usage = usage;
    this.#events = events;
  }

  get isReady(): boolean {
    return this.#ready !== null;
  }

  /** Size of the spare on disk, or 0 if none is ready. */
  get bytes(): number {
    return this.#ready?.bytes ?? 0;
  }

  /**
   * Preallocates a spare of this size in the background, unless one of any size exists. Retries while the disk is full
   * or the file is held.
   */
  prepare(bytes: number): void {
    if (this.#closed || this.#ready !== null || this.#working !== null || this.#retry !== null) return;
    this.#working = this.#preallocate(bytes)
      .then((spare) => {
        this.#ready = spare;
        this.#events.full(false);
      })
      .catch((error: unknown) => {
        if (this.#closed || isCanceled(error)) return;
        if (isFull(error)) this.#events.full(true);
        else if (!(error instanceof HeldFileError)) return this.#events.failed(error);
        this.#retry = this.#clock.after(retryMs, () => {
          this.#retry = null;
          this.prepare(bytes);
        });
      })
      .finally(() => {
        this.#working = null;
      });
  }

  /** Transfers the spare to the caller. Returns null if none is ready. */
  take(): PreallocatedSegment | null {
    const spare = this.#ready;
    this.#ready = null;
    return spare;
  }

  /** Takes back a spare that the caller could not use. */
  giveBack(spare: PreallocatedSegment): void {
    this.#ready = spare;
  }

  async close(): Promise<void> {
    this.#closed = true;
    this.#endPause?.();
    this.#retry?.cancel();
    this.#retry = null;
    await this.#working;
    await this.#ready?.file.close();
    this.#ready = null;
  }

  async #preallocate(bytes: number): Promise<PreallocatedSegment> {
    const path = `${this.#directory}/${spareName}`;
    const found = await this.#openExisting(path);
    if (found !== null) return found;
    const unfinished = `${this.#directory}/${unfinishedName}`;
    await this.#disk.remove(unfinished);
    const file = await this.#disk.open(unfinished, "write");
    try {
      await fillWithZeros(
        file,
        bytes,
        () => this.#closed,
        (done) => this.#pause(this.#usage() * bytes > done * readyAtUsage ? pauseMs : longPauseMs),
      );
      await this.#disk.rename(unfinished, path);
      await this.#disk.syncDirectory(this.#directory);
      return { file, path, bytes };
    } catch (error) {
      await file.close();
      if (isFull(error)) await this.#disk.remove(unfinished);
      throw error;
    }
  }

  #pause(ms: number): Promise<void> {
    if (this.#closed) return Promise.resolve();
    return new Promise((resolve) => {
      const timer = this.#clock.after(ms, () => this.#endPause?.());
      this.#endPause = () => {
        this.#endPause = null;
        timer.cancel();
        resolve();
      };
    });
  }

  /**
   * Opens the spare left by a previous run, if any. Its content is irrelevant, because old records fail verification
   * under a new segment header.
   */
  async #openExisting(path: string): Promise<PreallocatedSegment | null> {
    const names = await this.#disk.list(this.#directory);
    if (!names.includes(spareName)) return null;
    const file = await this.#disk.open(path, "write");
    const bytes = await file.size();
    if (bytes >= minSpareBytes && bytes <= maxSpareBytes) return { file, path, bytes };
    await file.close();
    await this.#disk.remove(path);
    return null;
  }
}

export function zeroPieces(bytes: number): Uint8Array[] {
  return Array.from({ length: Math.ceil(bytes / stepBytes) }, (_, step) => zeros.subarray(0, bytes - step * stepBytes));
}

/**
 * Zero-fills the file in steps, calling `pause` between them with the number of bytes written.
 * @throws DiskError, or an error with code ECANCELED if `stopped` returns true
 */
async function fillWithZeros(
  file: DiskFile,
  bytes: number,
  stopped: () => boolean,
  pause: (done: number) => Promise<void>,
): Promise<void> {
  for (let at = 0; at < bytes; at += stepBytes) {
    if (at > 0) await pause(at);
    if (stopped()) throw Object.assign(new Error("the store is being closed"), { code: "ECANCELED" });
    await append(file, [zeros.subarray(0, Math.min(stepBytes, bytes - at))], at);
  }
}
