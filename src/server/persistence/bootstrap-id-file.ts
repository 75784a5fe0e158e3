/**
 * The file `bootstrap-id`: 16 hexadecimal digits, a space, their CRC-32 in hexadecimal, and a newline. It is a copy of
 * replicated state, so a missing, torn or damaged file is simply written again.
 */
import type { Disk } from "../../environment.ts";
import { checksum } from "./checksum.ts";
import { isMissing } from "./errors.ts";
import { readWhole } from "./whole-file.ts";

const NAME = "bootstrap-id";
const DIGITS = 16;

function encode(id: bigint): Buffer {
  const digits = id.toString(16).padStart(DIGITS, "0");
  return Buffer.from(`${digits} ${checksum(Buffer.from(digits), 0).toString(16).padStart(8, "0")}\n`);
}

/** Reads the bootstrap ID. Returns 0n if the file is missing or damaged. */
export async function readBootstrapId(disk: Disk, directory: string): Promise<bigint> {
  try {
    const bytes = await readWhole(disk, `${directory}/${NAME}`, encode(0n).length);
    const digits = bytes.toString("latin1", 0, DIGITS);
    const id = /^[0-9a-f]+$/.test(digits) ? BigInt(`0x${digits}`) : 0n;
    return encode(id).equals(bytes) ? id : 0n;
  } catch (error) {
    if (isMissing(error)) return 0n;
    throw error;
  }
}

export async function writeBootstrapId(disk: Disk, directory: string, id: bigint): Promise<void> {
  const file = await disk.open(`${directory}/${NAME}`, "write");
  try {
    await file.writeAndSync([encode(id)], 0);
  } finally {
    await file.close();
  }
  await disk.syncDirectory(directory);
}
