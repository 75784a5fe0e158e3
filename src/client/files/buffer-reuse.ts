/**
 * The storages that no longer use chunk n once they request chunk n + 2, so that an upload can alternate between two
 * buffers. Allocating a new buffer for each block causes a full garbage collection every few blocks.
 *
 * Membership is by identity, because a wrapper around such a storage may keep its chunks, as `FileStorage` allows.
 */
import type { FileStorage } from "./storage.ts";

export const borrowingStorages: WeakSet<FileStorage> = new WeakSet();
