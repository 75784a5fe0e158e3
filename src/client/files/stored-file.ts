/** Defines `StoredFile`, the result of `Files.get`. */

import type { Clock } from "../../environment.ts";
import { badValue, checkOptions, invalidArgument } from "../../shared/arguments/check.ts";
import { OperationContext } from "../context/operation-context.ts";
import { text } from "../kv/codec.ts";
import { ByteBuffer } from "./blocks.ts";
import { infoOf } from "./layout.ts";
import { READ } from "./option-rules.ts";
import type { Reader } from "./reader.ts";
import type { FileInfo, FileReadOptions } from "./types.ts";

/**
 * One version of a file. After the file is replaced or deleted, it stays readable for the grace period of `gc()`. Reads
 * return only verified bytes, and fail with `DATA_CORRUPT` if no storage has them.
 */
export interface StoredFile extends FileInfo {
  /** Reads up to 2 GiB into memory. */
  bytes(options?: FileReadOptions): Promise<Uint8Array>;
  /**
   * Reads up to 500 MiB and decodes it as UTF-8.
   * @throws QuorateError `NOT_TEXT` if the bytes are not valid UTF-8
   */
  text(options?: FileReadOptions): Promise<string>;
  /** Returns a web stream, which also works with `for await` and Node's `pipeline`. Read it to its end or cancel it. */
  stream(options?: FileReadOptions): ReadableStream<Uint8Array>;
}

const MAX_BUFFER_BYTES = 2 ** 31;
/** Just below V8's maximum string length. */
const MAX_TEXT_BYTES = 500 * 2 ** 20;

export function storedFile(reader: Reader, clock: Clock): StoredFile {
  const { file, description } = reader;

  function rangeOf(call: string, options?: FileReadOptions): FileReadOptions & { start: number; end: number } {
    const { start = 0, end = Number.POSITIVE_INFINITY, ...rest } = checkOptions(call, options, READ);
    if (end < start) throw badValue(end, call, "end", `give an offset at or after start, ${start}`);
    return { ...rest, start: Math.min(start, file.size), end: Math.min(end, file.size) };
  }

  async function buffer(call: string, limit: number, options?: FileReadOptions): Promise<Uint8Array> {
    const { start, end, ...rest } = rangeOf(call, options);
    if (end - start > limit)
      throw invalidArgument(
        `${call}: ${end - start} bytes of ${description} exceed the limit of ${limit}: use stream()`,
      );
    using ctx = new OperationContext(clock, { ...rest, label: description });
    const all = new ByteBuffer(end - start);
    for await (const block of reader.range(start, end, ctx)) all.append(block);
    return all.bytes;
  }

  function stream(options?: FileReadOptions): ReadableStream<Uint8Array> {
    const { start, end, ...rest } = rangeOf("file.stream", options);
    const cancelled = new AbortController();
    const blocks = (async function* (): AsyncGenerator<Uint8Array> {
      using callerCtx = new OperationContext(clock, { ...rest, label: description });
      using ctx = new OperationContext(clock, { signal: cancelled.signal }, callerCtx);
      yield* reader.range(start, end, ctx);
    })();
    return new ReadableStream<Uint8Array>(
      {
        async pull(controller) {
          const next = await blocks.next();
          if (next.done === true) controller.close();
          else controller.enqueue(next.value);
        },
        async cancel() {
          cancelled.abort();
          await blocks.return(undefined);
        },
      },
      { highWaterMark: 0 },
    );
  }

  return {
    ...infoOf(file),
    bytes: (options) => buffer("file.bytes", MAX_BUFFER_BYTES, options),
    text: async (options) => text.decode(await buffer("file.text", MAX_TEXT_BYTES, options)),
    stream,
  };
}
