/** Opens a second descriptor for an open file, with `O_DIRECT | O_DSYNC`. Works only on Linux. */
import fs from "node:fs";
import type { DirectDescriptor } from "../direct-io/direct-writer.ts";

/** Large enough for a full log batch. Only the pages that have been used consume memory. */
const BUFFER_BYTES = 5 * 1024 * 1024;

export class NodeDirectDescriptor implements DirectDescriptor {
  readonly #descriptor: number;
  /**
   * The memory behind `buffer`. It is resizable because direct IO needs aligned memory, and V8 allocates resizable
   * buffers in whole pages.
   */
  readonly #memory = new ArrayBuffer(BUFFER_BYTES, { maxByteLength: BUFFER_BYTES });
  readonly buffer: Uint8Array = new Uint8Array(this.#memory, 0, BUFFER_BYTES);

  /** Reopens the descriptor's file for direct IO. Resolves to null if direct IO is unavailable. */
  static reopen(descriptor: number): Promise<NodeDirectDescriptor | null> {
    const { O_WRONLY, O_DIRECT, O_DSYNC } = fs.constants;
    return new Promise((resolve) => {
      if (process.platform !== "linux") return resolve(null);
      fs.open(`/proc/self/fd/${descriptor}`, O_WRONLY | O_DIRECT | O_DSYNC, (error, direct) =>
        resolve(error === null ? new NodeDirectDescriptor(direct) : null),
      );
    });
  }

  private constructor(descriptor: number) {
    this.#descriptor = descriptor;
  }

  write(length: number, position: number): Promise<number> {
    return new Promise((resolve, reject) => {
      fs.write(this.#descriptor, this.buffer, 0, length, position, (error, written) =>
        error === null ? resolve(written) : reject(error),
      );
    });
  }

  close(): Promise<void> {
    this.#memory.resize(0);
    return new Promise((resolve, reject) => {
      fs.close(this.#descriptor, (error) => (error === null ? resolve() : reject(error)));
    });
  }
}
