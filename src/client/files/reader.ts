/** Reads the contents of one file version. Every block is verified before it is yielded. */

import { QuorateError } from "../../errors.ts";
import { messageOf } from "../context/error-message.ts";
import { hasCode, type OperationContext } from "../context/operation-context.ts";
import {
  BLOCK_BYTES,
  ByteBuffer,
  blockCount,
  bytesOfHex,
  checksumOf,
  DIGEST_BYTES,
  inBlocks,
  matchesDigest,
  sha256,
} from "./blocks.ts";
import { corrupt } from "./errors.ts";
import { type FileVersion, sumsOf } from "./layout.ts";
import type { FileStorage, StorageRead } from "./storage.ts";
import { iterate } from "./transfer.ts";
import type { FileProblem } from "./types.ts";

export function problemKind(error: unknown): FileProblem["kind"] {
  if (hasCode(error, "NOT_FOUND")) return "missing";
  return hasCode(error, "DATA_CORRUPT") ? "damaged" : "unreadable";
}

/** Returns the outage that a storage suspects behind a missing object, such as an unmounted directory. */
export function suspectedOutage(error: unknown): unknown {
  const { cause } = error as Error;
  return hasCode(error, "NOT_FOUND") && hasCode(cause, "UNAVAILABLE") ? cause : undefined;
}

export class Reader {
  readonly file: FileVersion;
  readonly description: string;
  readonly #storages: readonly FileStorage[];
  #digests: Uint8Array | null;

  constructor(file: FileVersion, description: string, storages: readonly FileStorage[]) {
    this.file = file;
    this.description = description;
    this.#storages = storages;
    this.#digests = file.digests === undefined ? null : bytesOfHex(file.digests);
  }

  /** Yields a byte range within the file. Succeeds if each of its blocks is intact in at least one storage. */
  async *range(start: number, end: number, ctx: OperationContext): AsyncGenerator<Uint8Array> {
    if (start >= end) return;
    const digests = await this.digests(ctx);
    const limit = Math.min(blockCount(end) * BLOCK_BYTES, this.file.size);
    let offset = start - (start % BLOCK_BYTES);
    const failures = new Map<FileStorage, unknown>();
    const revalidated = new Set<FileStorage>();
    for (;;) {
      for (const storage of this.#storages) {
        const from = offset;
        try {
          for await (const block of this.#blocks(storage, digests, { start: from, end: limit }, ctx)) {
            yield block.subarray(Math.max(0, start - offset), end - offset);
            offset += BLOCK_BYTES;
          }
        } catch (error) {
          ctx.throwIfDone();
          // After any progress, every storage may be tried again, so that a read resumes after a broken connection.
          if (offset > from) {
            failures.clear();
            revalidated.clear();
          } else if (!revalidated.has(storage) && (await revalidate(storage, this.file.object, error, ctx))) {
            revalidated.add(storage);
          } else {
            failures.set(storage, error);
          }
        }
        if (offset >= limit) return;
        if (failures.size === this.#storages.length) throw this.#unreadable(failures);
      }
    }
  }

  /**
   * Returns the block digests: from the file's metadata, or else from the first storage that has an intact list. If
   * none has, recomputes them from an intact copy of the contents.
   */
  async digests(ctx: OperationContext): Promise<Uint8Array> {
    const failures = new Map<FileStorage, unknown>();
    for (const storage of this.#storages) {
      try {
        this.#digests ??= await this.storedDigests(storage, ctx);
        return this.#digests;
      } catch (error) {
        ctx.throwIfDone();
        failures.set(storage, error);
      }
    }
    // The contents may be intact although every list of digests is lost.
    for (const [storage, error] of failures) {
      if (problemKind(error) === "unreadable") continue;
      this.#digests ??= await this.#computeDigests(storage, ctx).catch((failure: unknown) => {
        if (problemKind(failure) === "unreadable") failures.set(storage, failure);
        return null;
      });
      ctx.throwIfDone();
      if (this.#digests !== null) return this.#digests;
    }
    throw this.#unreadable(failures);
  }

  /** Reads and verifies one storage's list of digests. */
  async storedDigests(storage: FileStorage, ctx: OperationContext): Promise<Uint8Array> {
    const size = blockCount(this.file.size) * DIGEST_BYTES;
    return await readWhole(storage, sumsOf(this.file.object), ctx, async (chunks) => {
      const digests = new ByteBuffer(size);
      for await (const chunk of chunks) {
        digests.append(chunk);
        if (digests.length > size) break;
      }
      return await this.#verified(digests.bytes);
    });
  }

  /** Verifies one storage's copy, including its length. */
  async check(storage: FileStorage, ctx: OperationContext): Promise<void> {
    this.#digests = await this.#computeDigests(storage, ctx);
  }

  async #computeDigests(storage: FileStorage, ctx: OperationContext): Promise<Uint8Array> {
    return await readWhole(storage, this.file.object, ctx, async (chunks) => {
      const digests = new ByteBuffer();
      for await (const block of inBlocks(chunks)) digests.append(await sha256(block));
      return await this.#verified(digests.bytes);
    });
  }

  async #verified(digests: Uint8Array): Promise<Uint8Array> {
    if ((await checksumOf(digests)) !== this.file.checksum) throw corrupt("checksum mismatch");
    return digests;
  }

  async *#blocks(
    storage: FileStorage,
    digests: Uint8Array,
    range: { start: number; end: number },
    ctx: OperationContext,
  ): AsyncGenerator<Uint8Array> {
    let offset = range.start;
    for await (const block of inBlocks(read(storage, this.file.object, range, ctx))) {
      if (!(await matchesDigest(block, digests, offset / BLOCK_BYTES)))
        throw corrupt(`checksum mismatch in the block at byte ${offset}`);
      offset += block.length;
      ctx.throwIfDone();
      yield block;
    }
    if (offset < range.end) throw corrupt(`no data at byte ${offset}`);
  }

  /**
   * Returns the error for a read that failed on every storage. An outage is not reported as data loss, because the
   * storage that is down may have a good copy.
   */
  #unreadable(failures: ReadonlyMap<FileStorage, unknown>): QuorateError {
    const reasons = [...failures].map(([storage, error]) => `${storage.name}: ${messageOf(error)}`).join("; ");
    const errors = [...failures.values()];
    const cause =
      errors.find((error) => problemKind(error) === "unreadable") ?? errors.map(suspectedOutage).find(Boolean);
    if (cause instanceof QuorateError) {
      return new QuorateError(cause.code, cause.status, `cannot read ${this.description} (${reasons})`, {
        cause,
        retryable: cause.retryable,
      });
    }
    return corrupt(
      `no storage has an intact copy of ${this.description} (${reasons}): check that these are the storages it was written to, or upload it again`,
    );
  }
}

/** Passes an object to `verify`, and does so once more if the failure may be due to an outdated cache. */
async function readWhole<T>(
  storage: FileStorage,
  name: string,
  ctx: OperationContext,
  verify: (chunks: AsyncIterable<Uint8Array>) => Promise<T>,
): Promise<T> {
  try {
    return await verify(read(storage, name, {}, ctx));
  } catch (error) {
    if (!(await revalidate(storage, name, error, ctx))) throw error;
    return await verify(read(storage, name, {}, ctx));
  }
}

/** Has the storage discard its cache of an object that appeared missing or damaged. Returns whether to read it again. */
async function revalidate(storage: FileStorage, name: string, error: unknown, ctx: OperationContext): Promise<boolean> {
  if (problemKind(error) === "unreadable" || storage.revalidate === undefined) return false;
  // If it fails, the next read shows whether the storage is down.
  return await ctx.race(storage.revalidate(name, { signal: ctx.signal }).catch(() => true));
}

function read(
  storage: FileStorage,
  name: string,
  range: StorageRead,
  ctx: OperationContext,
): AsyncIterable<Uint8Array> {
  return iterate(storage, () => storage.read(name, { ...range, signal: ctx.signal }), ctx);
}
