import type { DiskFile } from "../../environment.ts";

/**
 * Durably writes the buffers at `offset`, the end of a segment's content. The bytes after them may be overwritten with
 * zeros.
 */
export function append(file: DiskFile, pieces: readonly Uint8Array[], offset: number): Promise<void> {
  return file.append?.(pieces, offset) ?? file.writeAndSync(pieces, offset);
}
