/**
 * Wraps calls to storages so that they end with the caller's `OperationContext`, even if a storage or a source ignores
 * its signal.
 */

import type { OperationContext } from "../context/operation-context.ts";
import { storageError } from "./errors.ts";
import type { FileStorage, StorageWrite } from "./storage.ts";

export async function* iterate<T>(
  storage: FileStorage,
  open: () => AsyncIterable<T>,
  ctx: OperationContext,
): AsyncGenerator<T> {
  let iterator: AsyncIterator<T> | undefined;
  try {
    iterator = open()[Symbol.asyncIterator]();
    for (;;) {
      const next = await ctx.race(iterator.next());
      if (next.done === true) return;
      yield next.value;
    }
  } catch (error) {
    throw storageError(storage, error);
  } finally {
    iterator?.return?.().catch(() => undefined);
  }
}

export async function deleteObject(storage: FileStorage, name: string, ctx: OperationContext): Promise<void> {
  try {
    ctx.throwIfDone();
    await ctx.race(storage.delete(name, { signal: ctx.signal }));
  } catch (error) {
    throw storageError(storage, error);
  }
}

/** Writes one object to every storage, at the pace of the slowest. The first failure cancels the other writes. */
export async function writeAll(
  storages: readonly FileStorage[],
  name: string,
  blocks: AsyncGenerator<Uint8Array>,
  options: Omit<StorageWrite, "signal">,
  ctx: OperationContext,
): Promise<void> {
  const controller = new AbortController();
  const { signal } = controller;
  let round = Promise.withResolvers<IteratorResult<Uint8Array>>();
  let waiting = 0;
  let isComplete = false;

  const fail = (error: unknown): void => {
    controller.abort(error);
    if (waiting > 0) round.reject(error);
  };
  const deliver = (result: IteratorResult<Uint8Array>): void => {
    isComplete = result.done === true;
    waiting = 0;
    round.resolve(result);
    round = Promise.withResolvers();
  };
  async function* branch(): AsyncGenerator<Uint8Array> {
    for (;;) {
      signal.throwIfAborted();
      if (++waiting === storages.length) blocks.next().then(deliver, fail);
      const next = await round.promise;
      if (next.done === true) return;
      yield next.value;
    }
  }

  const writes = storages.map(async (storage) => {
    try {
      await storage.write(name, branch(), { ...options, signal });
      if (!isComplete) throw new Error("write() resolved before the end of the contents");
    } catch (error) {
      fail(storageError(storage, error));
    }
  });
  await ctx.race(Promise.all(writes)).catch(fail);
  blocks.return(undefined).catch(() => undefined);
  signal.throwIfAborted();
}
