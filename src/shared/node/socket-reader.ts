/**
 * Reads a socket without Node's stream layer, which allocates 64 KiB and a second buffer for every read.
 *
 * It uses Node's `onread` option. Node accepts that option only when a socket is constructed, and servers do not pass
 * it on, so it is set here through the socket's internal fields. TLS sockets, and runtimes without those fields, get
 * ordinary `data` events.
 */
import type { Socket } from "node:net";

const READ_BYTES = 1024 * 1024;
const MIN_BORROWED_BYTES = 16 * 1024;
const MAX_POOLED_BYTES = 1_024;
const CHUNKS_PER_BLOCK = 6;

interface SocketInternals {
  readonly _handle?: { useUserBuffer?(buffer: Uint8Array): void } | null;
  [field: symbol]: unknown;
}

/** All sockets of a thread read into this buffer. */
let shared: Buffer | null = null;

/**
 * Calls `handle` with each chunk, in order. Chunks may be kept. `pause` and `resume` of the socket work as usual.
 * @param borrow as in `Connection.onBorrowedData`
 */
export function readSocket(
  socket: Socket,
  handle: (chunk: Uint8Array) => void,
  borrow?: (chunk: Uint8Array) => boolean,
): void {
  socket.on("data", handle);
  const internals = socket as unknown as SocketInternals;
  const fields = Object.getOwnPropertySymbols(socket);
  const [buffer, callback] = ["kBuffer", "kBufferCb"].map((name) => fields.find((field) => field.description === name));
  if (buffer === undefined || callback === undefined || internals[buffer] !== null) return;
  if ("encrypted" in socket || internals._handle?.useUserBuffer === undefined) return;

  shared ??= Buffer.allocUnsafeSlow(READ_BYTES);
  const source = shared.buffer;
  const allocate = chunkAllocator();
  internals[buffer] = shared;
  internals[callback] = (length: number): boolean => {
    const bytes = new Uint8Array(source, 0, length);
    // If the stream is paused or still has buffered bytes, queue the chunk in the stream to preserve the order.
    const mustQueue = socket.readableLength > 0 || !socket.readableFlowing;
    if (!mustQueue && length >= MIN_BORROWED_BYTES && borrow?.(bytes)) return true;
    const chunk = allocate(length);
    chunk.set(bytes);
    if (mustQueue) return socket.push(chunk);
    handle(chunk);
    return true;
  };
  internals._handle.useUserBuffer(shared);
}

/**
 * Returns an allocator that places small chunks in shared blocks. A retained chunk retains its whole block, so blocks
 * are small and hold one size class. Otherwise each entry in a follower's log would keep the heartbeats around it in
 * memory.
 */
function chunkAllocator(): (length: number) => Uint8Array {
  const blocks: { readonly buffer: ArrayBufferLike; free: number }[] = [];
  return (length) => {
    if (length > MAX_POOLED_BYTES) return new Uint8Array(Buffer.allocUnsafeSlow(length).buffer, 0, length);
    const sizeClass = 32 - Math.clz32(length | 63);
    let block = blocks[sizeClass];
    if (block === undefined || block.free < length) {
      const free = CHUNKS_PER_BLOCK * Math.max(64, length);
      block = { buffer: Buffer.allocUnsafeSlow(free).buffer, free };
      blocks[sizeClass] = block;
    }
    block.free -= length;
    return new Uint8Array(block.buffer, block.free, length);
  };
}
