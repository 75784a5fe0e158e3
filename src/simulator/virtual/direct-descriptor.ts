/**
 * A simulated descriptor with `O_DIRECT | O_DSYNC`. A write must cover whole blocks, and makes only those blocks durable.
 * Until it returns, a power failure leaves each sector old or new, including the sectors that repeat earlier bytes.
 */
import { BLOCK_BYTES, type DirectDescriptor } from "../../shared/direct-io/direct-writer.ts";
import type { Step } from "./disk-call.ts";
import { diskFault } from "./disk-fault.ts";
import type { DirectIo, FileDisk } from "./file-disk.ts";
import type { Inode } from "./inode.ts";
import type { VirtualProcess } from "./process.ts";

export class VirtualDirectDescriptor implements DirectDescriptor {
  readonly buffer: Uint8Array;
  readonly #disk: FileDisk;
  readonly #io: DirectIo;
  readonly #process: VirtualProcess;
  readonly #inode: Inode;
  readonly #checkWritable: () => void;

  constructor(disk: FileDisk, io: DirectIo, process: VirtualProcess, inode: Inode, checkWritable: () => void) {
    this.buffer = new Uint8Array(io.bufferBytes);
    this.#disk = disk;
    this.#io = io;
    this.#process = process;
    this.#inode = inode;
    this.#checkWritable = checkWritable;
  }

  write(length: number, position: number): Promise<number> {
    const disk = this.#disk;
    const inode = this.#inode;
    const offset = position + disk.misdirects(inode.path, position);
    let written = 0;
    const transfer: Step<void> = {
      operation: "write",
      delay: disk.latency.writeMs,
      joinsNext: true,
      work: () => {
        written = this.#acceptedBytes(length, position);
        const before = inode.size;
        inode.write([this.buffer], 0, written, offset);
        disk.resized(inode, inode.size - before);
      },
    };
    const flush: Step<number> = {
      operation: "sync",
      delay: disk.latency.syncMs,
      work: () => {
        inode.syncRange(offset, offset + written);
        this.#io.onEvent(written < length ? "short direct write" : "direct write");
        return written;
      },
    };
    return disk.run(this.#process, inode.path, transfer, flush);
  }

  /**
   * Returns the number of bytes that the write transfers. This is less than `length` on a nearly full disk or after an
   * injected short write.
   *
   * @throws DiskError EBADF if the file is not open for writing, EINVAL if the write is not aligned, ENOSPC if not even
   * one block fits
   */
  #acceptedBytes(length: number, position: number): number {
    const { alignmentBytes, shortWriteChance } = this.#io;
    const { random } = this.#disk;
    this.#checkWritable();
    if (position % alignmentBytes !== 0 || length % alignmentBytes !== 0) {
      this.#fail("EINVAL", `${length} bytes at ${position} are not aligned to ${alignmentBytes}`);
    }
    const growth = Math.max(0, position + length - this.#inode.size);
    const missing = growth - this.#disk.allowedGrowth(this.#inode, growth);
    const blocks = Math.floor((length - missing) / BLOCK_BYTES);
    if (missing > 0 && blocks <= 0) this.#fail("ENOSPC", "no space left on the device");
    const isCut = blocks > 1 && random.bernoulli(shortWriteChance);
    return BLOCK_BYTES * (isCut ? 1 + random.below(blocks - 1) : blocks);
  }

  #fail(code: "EINVAL" | "ENOSPC", message: string): never {
    this.#io.onEvent("failed direct write");
    throw diskFault(code, message);
  }
}
