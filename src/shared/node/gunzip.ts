/**
 * Decompresses gzip data. Returns null as soon as the output exceeds `maxBytes`.
 * @throws Error if the data is invalid
 */
export function gunzip(compressed: Uint8Array, maxBytes: number): Uint8Array | null {
  try {
    return process.getBuiltinModule("node:zlib").gunzipSync(compressed, { maxOutputLength: maxBytes });
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ERR_BUFFER_TOO_LARGE") return null;
    throw error;
  }
}
