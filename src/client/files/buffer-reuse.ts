/**
 * Tracks the storages that have finished with chunk n by the time they request chunk n + 2. An upload to such a storage
 * can alternate between two buffers, whereas allocating a buffer for each block causes a full garbage collection every
 * few blocks.
 *
 * The set holds the storage objects themselves, so a wrapper around one is not included: it may keep its chunks, as
 * `FileStorage` allows.
 */
import type { FileStorage } from "./storage.ts";

export const borrowingStorages: WeakSet<FileStorage> = new WeakSet();
