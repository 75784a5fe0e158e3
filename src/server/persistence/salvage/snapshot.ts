/** Reads a snapshot that may be damaged, replacing bad blocks from other members' copies. */
import type { Disk, DiskFile } from "../../../environment.ts";
import { corrupt } from "../errors.ts";
import {
  blockBytes,
  blockChecksum,
  blockHeaderBytes,
  blockOffset,
  fixedHeaderBytes,
  footerBytes,
  unverifiedLayout,
} from "../snapshot-format.ts";
import { readExactly } from "../snapshot-reader.ts";
import { patchBlock } from "./patch-block.ts";

/** Number of blocks (4 MiB) on each side of a damaged block's offset that are searched in another snapshot. */
const SEARCHED_BLOCKS = 64;

interface Copy {
  readonly file: DiskFile;
  readonly headerBytes: number;
  readonly nonce: number;
  /** File offset at which the blocks end. */
  readonly end: number;
}

/**
 * Yields the content of the snapshot at `path`. Each block matches the checksum that this file stores for it, wherever
 * its bytes came from. Header and footer need not be intact, so the caller must check that the content is complete.
 * @param donors other snapshots of the cluster
 * @param replaced called with the content offset of each block that was replaced
 * @throws QuorateError DATA_CORRUPT if a block cannot be restored
 */
export async function* salvageSnapshot(
  disk: Disk,
  path: string,
  donors: readonly string[],
  replaced: (offset: number) => void,
): AsyncGenerator<Uint8Array> {
  const files: DiskFile[] = [];
  const open = async (from: string): Promise<Copy> => {
    const file = await disk.open(from, "read");
    files.push(file);
    const layout = unverifiedLayout(await readExactly(file, 0, fixedHeaderBytes));
    return { file, ...layout, end: (await file.size()) - footerBytes };
  };
  try {
    const own = await open(path);
    const others: Copy[] = [];
    for (const donor of donors) others.push(await open(donor));
    for (let number = 0; hasBlock(own, number); number++) {
      const block = await readBlock(own, number);
      const content = block.subarray(blockHeaderBytes);
      const isValid = (bytes: Buffer): boolean => blockChecksum(bytes, own.nonce, number) === block.readUInt32LE(0);
      if (isValid(content)) {
        yield content;
        continue;
      }
      const restored = await restore(content, number, others, isValid);
      replaced(number * blockBytes);
      yield restored;
    }
  } finally {
    for (const file of files) await file.close();
  }
}

async function restore(
  content: Buffer,
  number: number,
  donors: readonly Copy[],
  isValid: (patched: Buffer) => boolean,
): Promise<Buffer> {
  const first = Math.max(0, number - SEARCHED_BLOCKS);
  for (const donor of donors) {
    const near: Buffer[] = [];
    for (let other = first; other <= number + SEARCHED_BLOCKS && hasBlock(donor, other); other++)
      near.push((await readBlock(donor, other)).subarray(blockHeaderBytes));
    const patched = patchBlock(content, Buffer.concat(near), (number - first) * blockBytes, isValid);
    if (patched !== null) return patched;
  }
  throw corrupt(`it is damaged ${number * blockBytes} bytes into its content`);
}

function hasBlock({ headerBytes, end }: Copy, number: number): boolean {
  return blockOffset(headerBytes, number) + blockHeaderBytes < end;
}

/** Reads a block, including its header, without verifying it. */
function readBlock({ file, headerBytes, end }: Copy, number: number): Promise<Buffer> {
  const at = blockOffset(headerBytes, number);
  return readExactly(file, at, Math.min(blockHeaderBytes + blockBytes, end - at));
}
