/** Implements `files put` and `files get`. Both stream, so their memory use does not depend on the file's size. */
import { type FileHandle, open } from "node:fs/promises";
import { Readable } from "node:stream";
import type { FileInfo, FileWriteOptions } from "../../client/files/types.ts";
import { oneLine, usageError } from "../failure.ts";
import { replaceFile } from "../replace-file.ts";
import type { Terminal } from "../terminal.ts";
import { type FilesContext, noSuchFile } from "./context.ts";
import { Progress } from "./progress.ts";

const CHUNK_BYTES = 1024 * 1024;

interface Source extends AsyncDisposable {
  readonly chunks: AsyncIterable<Uint8Array | string>;
  /** The expected size, or 0 if unknown. */
  readonly size: number;
}

export async function upload(
  { files, terminal, signal }: FilesContext,
  path: string,
  from: string | undefined,
  conditions: FileWriteOptions,
): Promise<FileInfo> {
  await using source = from === undefined || from === "-" ? stdinSource(terminal, from) : await fileSource(from);
  const { chunks, size } = source;
  using progress = new Progress(terminal);
  const onProgress = (bytes: number): void => progress.show(bytes, bytes <= size ? size : undefined);
  // Pass the expected size only if it exceeds one chunk, because files in /proc and /sys report a size of 0 or one
  // page, whatever they contain.
  return await files.put(path, chunks, { ...conditions, ...(size > CHUNK_BYTES && { size }), signal, onProgress });
}

function stdinSource(terminal: Terminal, argument: "-" | undefined): Source {
  const kind = terminal.stdinControl?.source().kind;
  // Without this check, a forgotten argument would make the command wait for keyboard input, or overwrite the file with
  // the contents of /dev/null.
  if (argument === undefined && (kind === "terminal" || kind === "device")) {
    throw usageError("no source is given: add a local file after the path, or - for standard input");
  }
  const chunks = terminal.stdin;
  return {
    chunks,
    size: 0,
    // An open pipe would keep the process alive after a failure.
    [Symbol.asyncDispose]: async () => {
      if (chunks instanceof Readable) chunks.destroy();
    },
  };
}

async function fileSource(path: string): Promise<Source> {
  const file = await open(path).catch((error: unknown) => {
    throw usageError(oneLine(error));
  });
  const stats = await file.stat();
  if (stats.isDirectory()) {
    await file.close();
    throw usageError(`${path} is a directory: put one file at a time`);
  }
  return { chunks: chunksOf(file), size: stats.isFile() ? stats.size : 0, [Symbol.asyncDispose]: () => file.close() };
}

/** Yields the file's contents in chunks. Reuses one buffer, because `put` copies each chunk. */
async function* chunksOf(file: FileHandle): AsyncGenerator<Uint8Array> {
  const buffer = Buffer.alloc(CHUNK_BYTES);
  for (;;) {
    const { bytesRead } = await file.read(buffer, 0, buffer.length, null);
    if (bytesRead === 0) return;
    yield buffer.subarray(0, bytesRead);
  }
}

/** @param to `-` for standard output, or a local file, which is replaced only after the whole download is verified */
export async function download({ files, terminal, signal }: FilesContext, path: string, to: string): Promise<FileInfo> {
  const file = await files.get(path, { signal });
  if (file === null) throw noSuchFile(files, path);
  // Show no progress bar when writing to standard output. Redrawing it would erase file contents that reach the same
  // terminal, directly or through a pipe.
  using progress = to === "-" ? null : new Progress(terminal);
  const copy = async (write: (chunk: Uint8Array) => Promise<void>): Promise<void> => {
    let bytes = 0;
    for await (const chunk of file.stream({ signal })) {
      await write(chunk);
      bytes += chunk.length;
      progress?.show(bytes, file.size);
    }
  };
  if (to === "-") {
    await copy(async (chunk) => {
      terminal.out(chunk);
      await terminal.drained?.();
    });
  } else {
    await replaceFile(to, { write: (target) => copy((chunk) => target.writeFile(chunk)) });
  }
  return file;
}
