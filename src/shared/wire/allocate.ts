import { conversion } from "./byte-string.ts";

/** Below this size, zero-filled memory is cheaper to allocate than uninitialized memory. */
const CLEARED_BYTES = 4096;

/** Returns memory with arbitrary content. The caller must overwrite every byte that it exposes. */
export function allocate(size: number): Uint8Array {
  if (size < CLEARED_BYTES) return new Uint8Array(size);
  const { buffer, byteOffset } = conversion.allocate(size);
  return new Uint8Array(buffer, byteOffset, size);
}
