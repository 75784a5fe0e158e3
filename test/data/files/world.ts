/** Simulates clients of one file set, with a simulated clock and in-memory storage backends. */

import { Buffer } from "node:buffer";
import { Quorate } from "../../../src/api/quorate.ts";
import { type MemoryClient, MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { notFound } from "../../../src/client/files/errors.ts";
import type { Files } from "../../../src/client/files/files.ts";
import type { FileStorage } from "../../../src/client/files/storage.ts";
import type { Clock } from "../../../src/environment.ts";

export type Objects = Map<string, Uint8Array>;

export interface FilesClient extends MemoryClient {
  readonly q: Quorate;
  readonly storage: readonly [FileStorage, FileStorage];
  readonly files: Files;
}

export function sleep(clock: Clock, ms: number): Promise<void> {
  return new Promise((resolve) => clock.after(ms, resolve));
}

export async function collect<T>(items: AsyncIterable<T>): Promise<T[]> {
  const all: T[] = [];
  for await (const item of items) all.push(item);
  return all;
}

/**
 * Returns an in-memory storage. Each step waits on the client's clock, so the client can be paused or killed between
 * any two steps.
 */
function memoryStorage(name: string, objects: Objects, { store }: MemoryClient): FileStorage {
  const step = (): Promise<void> => sleep(store.clock, store.random.uint32() % 20);
  return {
    name,
    async write(object, chunks, { replace } = {}) {
      await step();
      if (replace !== true) objects.set(object, new Uint8Array());
      const bytes = Buffer.concat(await collect(chunks));
      await step();
      // As on a file system, writing to a deleted file succeeds and does not bring it back.
      if (replace === true || objects.has(object)) objects.set(object, bytes);
      await step();
    },
    async *read(object, { start, end } = {}) {
      await step();
      const bytes = objects.get(object);
      if (bytes === undefined) throw notFound(object);
      yield bytes.subarray(start, end);
    },
    async *list(folder) {
      const listed = [...objects].filter(([object]) => object.startsWith(`${folder}/`));
      await step();
      for (const [object, bytes] of listed) yield { name: object, size: bytes.length, modifiedAt: 0 };
    },
    async delete(object) {
      await step();
      objects.delete(object);
    },
  };
}

export class FilesWorld extends MemoryWorld {
  readonly objects: readonly [Objects, Objects];

  constructor(seed = 1, objects: readonly [Objects, Objects] = [new Map(), new Map()]) {
    super(seed);
    this.objects = objects;
  }

  join(): FilesClient {
    const client = this.client();
    const q = new Quorate(client.store, { sessionTtlMs: 2_000 });
    const storage = [
      memoryStorage("first", this.objects[0], client),
      memoryStorage("second", this.objects[1], client),
    ] as const;
    return { ...client, q, storage, files: q.files("set", { storage }) };
  }
}

/** Wraps a test body so that it runs in a new `FilesWorld` with one client, while simulated time advances. */
export function simulated(body: (client: FilesClient, world: FilesWorld) => Promise<void>): () => Promise<void> {
  return () => {
    const world = new FilesWorld();
    return world.runUntil(body(world.join(), world));
  };
}

export async function textAt(files: Files, path: string): Promise<string | undefined> {
  return await (await files.get(path))?.text();
}
