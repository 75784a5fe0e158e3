/** Uploads a stream of any length through a few reused buffers. The SDK can retry a buffer, but not a stream. */
import { createHash } from "node:crypto";
import { hasCode, OperationContext } from "../../../client/context/operation-context.ts";
import type { StorageWrite } from "../../../client/files/storage.ts";
import { nodeClock } from "../../../shared/node/clock.ts";
import { contextOf, writeFailure } from "../remote.ts";
import type { Bucket } from "./bucket.ts";
import type { Part, UploadId } from "./sdk.ts";

const MIB = 2 ** 20;
const MAX_PARTS = 10_000;
const PART_BYTES = 8 * MIB;
const MAX_GROWN_PART_BYTES = 192 * MIB;
const BUFFERED_BYTES = 3 * PART_BYTES;
/** Multiplies the timeout for completing an upload, because S3 may take minutes to assemble the parts. */
const COMPLETION_TIMEOUT_FACTOR = 10;

/**
 * Returns the size of a part. If the total size is unknown, the part size doubles every 1,000 parts, so that 1 TiB fits
 * in S3's limit of 10,000 parts.
 */
export function partBytes(index: number, totalBytes: number | undefined): number {
  if (totalBytes !== undefined) return Math.max(PART_BYTES, Math.ceil(totalBytes / MAX_PARTS));
  return Math.min(PART_BYTES * 2 ** Math.floor(index / 1_000), MAX_GROWN_PART_BYTES);
}

export async function upload(
  bucket: Bucket,
  key: string,
  chunks: AsyncIterable<Uint8Array>,
  { size, replace = false }: StorageWrite,
  callerCtx: OperationContext,
): Promise<void> {
  const failed = new AbortController();
  using ctx = new OperationContext(nodeClock, { signal: failed.signal }, callerCtx);
  const head: Uint8Array[] = [];
  let bytes = 0;
  let multipart: MultipartUpload | undefined;
  try {
    for await (const chunk of chunks) {
      ctx.throwIfDone();
      bytes += chunk.length;
      if (Math.max(bytes, size ?? 0) <= PART_BYTES) {
        // Copy the chunk, because the source may reuse its buffer.
        head.push(Buffer.from(chunk));
        continue;
      }
      if (multipart === undefined) {
        const { UploadId } = await bucket.send("CreateMultipartUpload", { Key: key }, ctx);
        multipart = new MultipartUpload(bucket, { Key: key, UploadId }, size, ctx);
      }
      for (const piece of [...head.splice(0), chunk]) await multipart.append(piece);
    }
    if (multipart === undefined) await bucket.send("PutObject", { Key: key, Body: Buffer.concat(head) }, ctx);
    else await multipart.complete(bytes, replace);
  } catch (error) {
    failed.abort();
    await multipart?.abort();
    throw error;
  }
}

class MultipartUpload {
  readonly #bucket: Bucket;
  readonly #id: UploadId;
  readonly #size: number | undefined;
  readonly #ctx: OperationContext;
  readonly #parts: Part[] = [];
  /** The part uploads in flight, oldest first. Each resolves with its buffer, which can then be reused. */
  readonly #inFlight: Promise<Buffer>[] = [];
  #buffer: Buffer | undefined;
  #filled = 0;

  constructor(bucket: Bucket, id: UploadId, size: number | undefined, ctx: OperationContext) {
    this.#bucket = bucket;
    this.#id = id;
    this.#size = size;
    this.#ctx = ctx;
  }

  async append(chunk: Uint8Array): Promise<void> {
    for (let offset = 0; offset < chunk.length;) {
      this.#buffer ??= await this.#freeBuffer();
      const piece = chunk.subarray(offset, offset + this.#buffer.length - this.#filled);
      this.#buffer.set(piece, this.#filled);
      this.#filled += piece.length;
      offset += piece.length;
      if (this.#filled === this.#buffer.length) this.#flush(this.#buffer);
    }
  }

  async complete(bytes: number, replace: boolean): Promise<void> {
    if (this.#buffer !== undefined) this.#flush(this.#buffer);
    await Promise.all(this.#inFlight);
    const input = { ...this.#id, MultipartUpload: { Parts: this.#parts } };
    const timeoutMs = this.#bucket.requestTimeoutMs * COMPLETION_TIMEOUT_FACTOR;
    try {
      await this.#bucket.send("CompleteMultipartUpload", input, this.#ctx, timeoutMs);
    } catch (error) {
      // If the response is lost, the SDK sends the request again, and by then the upload no longer exists.
      if (!hasCode(error, "NOT_FOUND") || !(await this.#isStored(bytes, replace))) throw writeFailure(error);
    }
  }

  /** Whether the object is known to be the result of this upload. */
  async #isStored(bytes: number, replace: boolean): Promise<boolean> {
    const stored = await this.#bucket.send("HeadObject", { Key: this.#id.Key }, this.#ctx).catch(() => null);
    this.#ctx.throwIfDone();
    if (stored?.ContentLength !== bytes) return false;
    if (!replace) return true;
    // The object to replace may have the same size. The ETag of a multipart upload is the MD5 of its parts' ETags.
    const digest = createHash("md5");
    for (const { ETag = "" } of this.#parts) digest.update(ETag.replaceAll('"', ""), "hex");
    return stored.ETag?.includes(digest.digest("hex")) === true;
  }

  /** Aborts the multipart upload, ignoring the caller's signal. If this fails, garbage collection aborts it later. */
  async abort(): Promise<void> {
    using ctx = contextOf({});
    await this.#bucket
      .send("AbortMultipartUpload", this.#id, ctx, this.#bucket.connectTimeoutMs)
      .catch(() => undefined);
  }

  async #freeBuffer(): Promise<Buffer> {
    const bytes = partBytes(this.#parts.length, this.#size);
    let free: Buffer | undefined;
    while (this.#inFlight.length >= Math.ceil(BUFFERED_BYTES / bytes)) free = await this.#inFlight.shift();
    return free?.length === bytes ? free : Buffer.allocUnsafe(bytes);
  }

  #flush(buffer: Buffer): void {
    const PartNumber = this.#parts.length + 1;
    this.#parts.push({ PartNumber });
    const input = { ...this.#id, PartNumber, Body: buffer.subarray(0, this.#filled) };
    // Scale the timeout with the amount of buffered data, because the parts in flight share the bandwidth.
    const timeoutMs = this.#bucket.requestTimeoutMs * Math.ceil(Math.max(buffer.length, BUFFERED_BYTES) / PART_BYTES);
    const sent = this.#bucket.send("UploadPart", input, this.#ctx, timeoutMs).then(
      ({ ETag }) => {
        this.#parts[PartNumber - 1] = { PartNumber, ETag };
        return buffer;
      },
      (error: unknown) => {
        throw writeFailure(error);
      },
    );
    // A failure is reported when the part is awaited.
    sent.catch(() => undefined);
    this.#inFlight.push(sent);
    this.#buffer = undefined;
    this.#filled = 0;
  }
}
