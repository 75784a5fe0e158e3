/** Holds a move's backup in a temporary file. The file has no name, so a killed command leaves no data behind. */
import { randomUUID } from "node:crypto";
import { type FileHandle, open, unlink } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { readLines } from "../../shared/node/text-reader.ts";
import { type BackupMetadata, readBackup, type SavedKey, verifyBackup } from "../backup/format.ts";
import { type Source, writeBackup } from "../backup/save.ts";
import { callError, oneLine } from "../failure.ts";
import type { Display } from "./display.ts";

const NAME = "the temporary backup";
const CHUNK_BYTES = 1 << 16;

export interface Backup {
  readonly metadata: BackupMetadata;
  /** Starts a pass over the keys. */
  readonly read: () => AsyncIterable<SavedKey>;
}

export async function openSpool(): Promise<FileHandle> {
  const path = join(tmpdir(), `quorate-move-${randomUUID()}`);
  const file = await open(path, "wx+", 0o600).catch(explain);
  await unlink(path);
  return file;
}

export async function spool(file: FileHandle, source: Source, display: Display): Promise<Backup> {
  const { keys } = await writeBackup({ writeFile: (data) => file.writeFile(data).catch(explain) }, source);
  const lines = (): AsyncIterable<string> => readLines(chunksOf(file), NAME, { maxBytes: Number.POSITIVE_INFINITY });
  return {
    metadata: await verifyBackup(lines(), NAME),
    read: () => display.counting(readBackup(lines(), NAME), keys),
  };
}

async function* chunksOf(file: FileHandle): AsyncGenerator<Buffer, void, undefined> {
  for (let position = 0; ;) {
    const { buffer, bytesRead } = await file.read(Buffer.allocUnsafe(CHUNK_BYTES), 0, CHUNK_BYTES, position);
    if (bytesRead === 0) return;
    position += bytesRead;
    yield buffer.subarray(0, bytesRead);
  }
}

function explain(error: unknown): never {
  throw callError(`cannot write ${NAME} in ${tmpdir()}: ${oneLine(error)}; set TMPDIR to a directory with free space`);
}
