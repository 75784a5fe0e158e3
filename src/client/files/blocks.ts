/**
 * The size of a block. File contents are transferred and checksummed in blocks, so that any range can be verified in
 * constant memory.
 */

export const BLOCK_BYTES: number = 2 ** 20;
export const DIGEST_BYTES = 32;
/** Bounds the list of block digests, which a transfer holds in memory, to 32 MiB. */
export const MAX_FILE_BYTES: number = 2 ** 40;

export function blockCount(size: number): number {
  return Math.ceil(size / BLOCK_BYTES);
}

export async function sha256(bytes: Uint8Array): Promise<Uint8Array> {
  // Prefer Node's crypto module. Web Crypto copies its input, and completes independently of a simulated clock.
  const node = globalThis.process?.getBuiltinModule?.("node:crypto");
  if (node !== undefined) return node.hash("sha256", bytes, "buffer");
  return new Uint8Array(await crypto.subtle.digest("SHA-256", bytes.slice()));
}

export function hexOf(bytes: Uint8Array): string {
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
}

export function bytesOfHex(hex: string): Uint8Array {
  return Uint8Array.from(hex.match(/../g) ?? [], (pair) => Number.parseInt(pair, 16));
}

/** Computes `FileInfo.checksum` from the concatenated block digests. */
export async function checksumOf(digests: Uint8Array): Promise<string> {
  const count = digests.length / DIGEST_BYTES;
  if (count === 1) return hexOf(digests);
  return hexOf(await sha256(digests)) + (count === 0 ? "" : `-${count}`);
}

export async function matchesDigest(block: Uint8Array, digests: Uint8Array, index: number): Promise<boolean> {
  return (await sha256(block)).every((byte, at) => byte === digests[index * DIGEST_BYTES + at]);
}

/** A byte array that grows as needed. */
export class ByteBuffer {
  #bytes: Uint8Array;
  #length = 0;

  constructor(capacity = 0) {
    this.#bytes = new Uint8Array(capacity);
  }

  get length(): number {
    return this.#length;
  }

  get bytes(): Uint8Array {
    return this.#bytes.subarray(0, this.#length);
  }

  clear(): void {
    this.#length = 0;
  }

  append(bytes: Uint8Array): void {
    const length = this.#length + bytes.length;
    if (length > this.#bytes.length) {
      const grown = new Uint8Array(Math.max(length, 2 * this.#length));
      grown.set(this.bytes);
      this.#bytes = grown;
    }
    this.#bytes.set(bytes, this.#length);
    this.#length = length;
  }
}

/**
 * Regroups chunks into blocks. The blocks are copies, because a source may reuse its buffer after a block was
 * checksummed. With `reuse`, block n is overwritten once block n + 2 is requested.
 */
export async function* inBlocks(
  chunks: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
  { reuse = false }: { readonly reuse?: boolean } = {},
): AsyncGenerator<Uint8Array> {
  let block: ByteBuffer | null = new ByteBuffer();
  let previous: ByteBuffer | null = null;
  for await (const chunk of chunks) {
    for (let at = 0; at < chunk.length;) {
      block ??= new ByteBuffer(BLOCK_BYTES);
      const part = chunk.subarray(at, at + BLOCK_BYTES - block.length);
      block.append(part);
      at += part.length;
      if (block.length === BLOCK_BYTES) {
        yield block.bytes;
        const free: ByteBuffer | null = previous;
        free?.clear();
        if (reuse) previous = block;
        block = free;
      }
    }
  }
  if (block !== null && block.length > 0) yield block.bytes;
}
