/** Helpers shared by the parts of the files conformance suite. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import type { ConnectOptions } from "../../../src/api/connect.ts";
import type { Quorate } from "../../../src/api/quorate.ts";
import * as storages from "../../../src/backends/files/index.ts";
import type { Files } from "../../../src/client/files/files.ts";
import type { FileStorage } from "../../../src/client/files/storage.ts";
import type { FileInfo } from "../../../src/client/files/types.ts";
import type { StorageRecipe } from "./fixture.ts";

export const MIB: number = 1024 * 1024;
export const CLIENT = { sessionTtlMs: 600_000, timeoutMs: 120_000 };
export const REMOTE_CLIENT: ConnectOptions = { ...CLIENT, connectTimeoutMs: 120_000, dialTimeoutMs: 120_000 };

/** A new file set and two empty storages. */
export interface Subject {
  readonly q: Quorate;
  readonly url: string;
  readonly name: string;
  /** The factory name and arguments that open `storage`. */
  readonly recipe: StorageRecipe;
  readonly storage: FileStorage;
  readonly mirror: FileStorage;
  /** A handle on the file set that uses only `storage`, not `mirror`. */
  readonly files: Files;
}

export function openStorage([factory, ...args]: StorageRecipe): FileStorage {
  return (Reflect.get(storages, factory) as (...args: unknown[]) => FileStorage)(...args);
}

export async function* chunked(bytes: Uint8Array, size: number = MIB): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < bytes.length; at += size) yield bytes.subarray(at, at + size);
}

export async function* failing(error: Error): AsyncGenerator<Uint8Array> {
  yield* chunked(randomBytes(2 * MIB));
  throw error;
}

/** Returns a source that yields `bytes`, and runs `action` before it yields the last byte. */
export async function* interrupted(bytes: Uint8Array, action: () => unknown): AsyncGenerator<Uint8Array> {
  yield* chunked(bytes.subarray(0, -1));
  await action();
  yield bytes.subarray(-1);
}

/** Wraps a storage so that `action` runs after each write, which is between an upload and its commit. */
export function afterWrite(storage: FileStorage, action: () => unknown): FileStorage {
  return {
    name: storage.name,
    read: (...args) => storage.read(...args),
    list: (...args) => storage.list(...args),
    delete: (...args) => storage.delete(...args),
    write: async (...args) => {
      await storage.write(...args);
      await action();
    },
  };
}

export async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const result: T[] = [];
  for await (const item of items) result.push(item);
  return result;
}

export async function collect(chunks: AsyncIterable<Uint8Array>): Promise<Buffer> {
  return Buffer.concat(await all(chunks));
}

export async function textOf(files: Files, path: string): Promise<string | undefined> {
  return await (await files.get(path))?.text();
}

export async function bytesOf(files: Files, path: string): Promise<Uint8Array> {
  return await ((await files.get(path)) ?? assert.fail(`${path} does not exist`)).bytes();
}

/** Returns the sorted names of all objects in the storage folder that holds `file`. */
export async function objectsInFolderOf(storage: FileStorage, file: FileInfo): Promise<string[]> {
  return (await all(storage.list(file.object.split("/")[0] ?? ""))).map(({ name }) => name).sort();
}

/** Asserts that the bytes are equal. Unlike `deepEqual`, it does not compute a diff of megabytes. */
export function assertBytes(actual: Uint8Array, expected: Uint8Array): void {
  assert.equal(actual.length, expected.length);
  assert.ok(Buffer.compare(actual, expected) === 0, "the contents differ");
}
