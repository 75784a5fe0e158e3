import type { DiskFile } from "../../environment.ts";
import { DirectWriter } from "../../shared/direct-io/direct-writer.ts";
import { VirtualDirectDescriptor } from "./direct-descriptor.ts";
import type { Step } from "./disk-call.ts";
import { diskFault } from "./disk-fault.ts";
import type { FileDisk } from "./file-disk.ts";
import type { Inode } from "./inode.ts";
import type { VirtualProcess } from "./process.ts";

/** The granularity at which a kill can cut off a write in flight. */
const PAGE_BYTES = 4096;

/** An open file. */
export class VirtualFile implements DiskFile {
  readonly path: string;
  readonly #disk: FileDisk;
  readonly #process: VirtualProcess;
  readonly #inode: Inode;
  readonly #isWritable: boolean;
  #isOpen = true;
  /** The writer for direct IO, which the first append creates. */
  #direct: DirectWriter | null = null;

  constructor(disk: FileDisk, process: VirtualProcess, path: string, inode: Inode, mode: "read" | "write" | "create") {
    this.#disk = disk;
    this.#process = process;
    this.path = path;
    this.#inode = inode;
    this.#isWritable = mode !== "read";
  }

  size(): Promise<number> {
    return this.#run({ operation: "read", delay: this.#disk.latency.readMs, work: () => this.#requireOpen().size });
  }

  read(into: Uint8Array, offset: number): Promise<number> {
    const work = (): number => this.#requireOpen().read(into, this.#checkOffset(offset));
    return this.#run({ operation: "read", delay: this.#disk.latency.readMs, work });
  }

  write(pieces: readonly Uint8Array[], offset: number): Promise<void> {
    const bytes = lengthOf(pieces);
    return this.#run(this.#writeStep(pieces, bytes, this.#initialBytes(bytes), offset));
  }

  sync(): Promise<void> {
    return this.#run(this.#syncStep());
  }

  writeAndSync(pieces: readonly Uint8Array[], offset: number): Promise<void> {
    const bytes = lengthOf(pieces);
    const write = this.#writeStep(pieces, bytes, this.#initialBytes(bytes), offset);
    return this.#disk.run(this.#process, this.#inode.path, write, this.#syncStep());
  }

  append(pieces: readonly Uint8Array[], offset: number): Promise<void> {
    const disk = this.#disk;
    const { directIo } = disk;
    if (directIo === null) return this.writeAndSync(pieces, offset);
    this.#direct ??= new DirectWriter(
      new VirtualDirectDescriptor(disk, directIo, this.#process, this.#inode, () => this.#requireWritable()),
      this,
    );
    return this.#direct.append(pieces, offset);
  }

  truncate(size: number): Promise<void> {
    this.#direct?.invalidate();
    const work = (): void => {
      const inode = this.#requireWritable();
      this.#disk.resized(inode, this.#checkOffset(size) - inode.size);
      inode.truncate(size);
    };
    return this.#run({ operation: "truncate", delay: this.#disk.latency.writeMs, work });
  }

  close(): Promise<void> {
    const work = (): void => {
      this.#isOpen = false;
    };
    return this.#run({ operation: "close", delay: this.#disk.latency.readMs, work });
  }

  #run<T>(step: Step<T>): Promise<T> {
    return this.#disk.run(this.#process, this.#inode.path, step);
  }

  /** Chooses how many bytes of a write take effect when it starts: none, all, or some whole pages. */
  #initialBytes(bytes: number): number {
    const { random } = this.#disk;
    const pages = Math.ceil(bytes / PAGE_BYTES);
    return Math.min(bytes, PAGE_BYTES * (random.bernoulli(0.5) ? 0 : 1 + random.below(Math.max(1, pages))));
  }

  #writeStep(pieces: readonly Uint8Array[], bytes: number, initialBytes: number, requestedOffset: number): Step<void> {
    this.#direct?.invalidate();
    const offset = requestedOffset + this.#disk.misdirects(this.#inode.path, requestedOffset);
    return {
      operation: "write",
      delay: this.#disk.latency.writeMs,
      ...(initialBytes > 0 && { start: () => this.#put(pieces, 0, initialBytes, offset) }),
      work: () => this.#put(pieces, initialBytes, bytes, offset),
    };
  }

  #syncStep(): Step<void> {
    return { operation: "sync", delay: this.#disk.latency.syncMs, work: () => this.#requireOpen().sync() };
  }

  /**
   * Writes the byte range [`from`, `to`) of the concatenated buffers at `offset + from`. If the disk is full, may write
   * a part of it, and throws ENOSPC.
   */
  #put(pieces: readonly Uint8Array[], from: number, to: number, offset: number): void {
    const disk = this.#disk;
    const inode = this.#requireWritable();
    this.#checkOffset(offset);
    const before = inode.size;
    const growth = to > from ? Math.max(0, offset + to - before) : 0;
    const missing = growth - disk.allowedGrowth(inode, growth);
    // A write that does not fit may still be partially applied.
    const end = missing === 0 ? to : from + disk.random.below(Math.max(0, to - missing - from) + 1);
    inode.write(pieces, from, end, offset);
    disk.resized(inode, inode.size - before);
    if (missing > 0) throw diskFault("ENOSPC", "no space left on the device");
  }

  /**
   * Returns `bytes` unchanged.
   * @throws DiskError EINVAL if it is not a valid offset or size.
   */
  #checkOffset(bytes: number): number {
    if (Number.isSafeInteger(bytes) && bytes >= 0) return bytes;
    throw diskFault("EINVAL", `${this.path}: invalid offset or size ${bytes}; use a non-negative integer`);
  }

  #requireOpen(): Inode {
    if (!this.#isOpen) throw diskFault("EBADF", `${this.path} is closed`);
    return this.#inode;
  }

  #requireWritable(): Inode {
    if (!this.#isWritable) throw diskFault("EBADF", `${this.path} was opened for reading`);
    return this.#requireOpen();
  }
}

function lengthOf(pieces: readonly Uint8Array[]): number {
  let bytes = 0;
  for (const piece of pieces) bytes += piece.length;
  return bytes;
}
